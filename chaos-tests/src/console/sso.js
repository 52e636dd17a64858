// An OpenID provider for the lab, which requires PKCE. Its login form asks only for a name.
import { createServer } from 'node:https';
import { text } from 'node:stream/consumers';
import Provider from 'oidc-provider';

const { issuer, redirect, secret, pem } = JSON.parse(process.env.SETTINGS);
const groups = { ann: ['staff', 'noc'], bob: ['sales'], admin: ['noc'] };

const provider = new Provider(issuer, {
  clients: [{ client_id: 'bng', client_secret: secret, redirect_uris: [redirect] }],
  claims: { profile: ['preferred_username', 'groups'] },
  pkce: { required: () => true },
  features: { devInteractions: { enabled: false } },
  // Without a session, each login shows the form.
  expiresWithSession: () => false,
  cookies: { keys: [secret] },
  findAccount: (_, id) => ({ accountId: id, claims: () => ({ sub: id, preferred_username: id, groups: groups[id] }) }),
});
const serve = provider.callback();
createServer({ key: pem, cert: pem }, async (request, response) => {
  if (request.url.startsWith('/auth?')) delete request.headers.cookie;
  if (request.url.startsWith('/auth/')) request.headers.cookie = request.headers.cookie.replace(/_session[^;]*;? ?/g, '');
  if (!request.url.startsWith('/interaction/')) return serve(request, response);
  if (request.method === 'GET') {
    response.setHeader('content-type', 'text/html');
    return response.end('<form method="post"><label>Account <input name="id"></label><button>Continue</button></form>');
  }
  const accountId = new URLSearchParams(await text(request)).get('id');
  const grant = new provider.Grant({ accountId, clientId: 'bng' });
  grant.addOIDCScope('openid profile');
  await provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
}).listen(new URL(issuer).port, new URL(issuer).hostname, () => console.log('listening'));
