//! Logins, users, roles, API keys and the audit log.

use crate::site::{Site, assert_output, assert_table};
use std::os::unix::fs::PermissionsExt;

#[tokio::test(flavor = "multi_thread")]
async fn users_roles_and_keys_are_listed_made_and_removed() {
    let site = Site::start().await;
    let add = ["user", "add", "eve", "--role", "engineer"];
    assert_output(&site.with_stdin(&add, "a long password\n"), "user eve added with role engineer");
    let passwd = site.with_stdin(&["user", "passwd", "eve"], "another password\n");
    assert_output(&passwd, "user eve has a new password; existing logins are revoked");
    assert_output(&site.ok(&["user", "role", "eve", "viewer"]), "user eve has role viewer");
    assert_output(&site.ok(&["user", "disable", "eve"]), "user eve is disabled");
    assert_table(
        &site.ok(&["user", "list"]),
        &[],
        "
USER  ROLE  ENABLED  2FA  ADDED  LOGIN
ann  admin  yes  no  *  local
eve  viewer  no  no  *  local",
    );
    assert_table(
        &site.ok(&["audit", "--limit", "2"]),
        &[],
        "
WHEN  USER  FROM  ACTION  OBJECT  OUTCOME
*  ann  127.0.0.1  user.update  user/eve  done
*  ann  127.0.0.1  user.update  user/eve  done",
    );
    let (_, _, more) = site.run(&["audit", "--limit", "2"]);
    assert!(more.starts_with("there is more: --before "), "{more}");
    site.fails(2, &["audit", "--limit", "0"]);
    assert_output(&site.ok(&["user", "remove", "eve"]), "user eve removed");
    site.fails(5, &["user", "remove", "eve"]);
    let json = site.ok(&["--json", "user", "list"]);
    assert!(json.starts_with(r#"{"status":"ok","data":{"users":[{"id":"ann""#), "{json}");

    let allow = ["key", "create", "portal", "--allow", "subscribers:read"];
    let (_, key, err) = site.run(&allow);
    assert!(key.starts_with("tdm_") && err.ends_with(": the secret is not shown again\n"), "{err}");
    let id = err.trim_start_matches("key ").split(':').next().unwrap();
    assert_table(
        &site.ok(&["key", "list"]),
        &[id],
        "
ID  NAME  OWNER  PERMISSIONS  EXPIRES  LAST SEEN
*  portal  ann  subscribers:read  -  -",
    );
    assert!(site.fails(2, &["key", "create", "x"]).contains("--allow"));
    site.fails(6, &["key", "create", "x", "--allow", "subscribers:reed"]);
    // The key is a credential in its own right, limited to its permissions.
    site.ok(&["--token", key.trim(), "session", "list"]);
    site.fails(4, &["--token", key.trim(), "group", "list"]);
    assert_output(&site.ok(&["key", "revoke", id]), &format!("key {id} revoked"));

    assert!(site.ok(&["role", "list"]).contains("engineer"));
    // A custom role named `support` overrides the predefined one.
    let support = || {
        let roles = site.ok(&["role", "list", "--json"]);
        let roles: serde_json::Value = serde_json::from_str(&roles).unwrap();
        let all = roles["data"]["roles"].as_array().unwrap().iter();
        let all = all.filter(|role| role["name"] == "support");
        all.map(|role| role["permissions"].to_string()).collect::<Vec<_>>().concat()
    };
    assert!(support().contains("subscribers:write"));
    site.ok(&["role", "add", "support", "--allow", "dns:read"]);
    assert_eq!(support(), r#"["dns:read"]"#);
    site.ok(&["role", "remove", "support"]);
    assert!(support().contains("subscribers:write"));
    assert!(site.ok(&["role", "permissions"]).contains("ha:manage\n"));
    let created = site.ok(&["role", "add", "noc", "--allow", "dns:read"]);
    assert_output(&created, "role noc allows dns:read");
    assert_output(&site.ok(&["role", "allow", "noc", "dns:write"]), "role noc allows dns:write");
    assert_output(&site.ok(&["role", "remove", "noc"]), "role noc removed");
    assert!(site.ok(&["auth", "settings"]).contains("max_login_attempts"));
    assert!(site.ok(&["auth", "settings", "max_login_attempts=9"]).contains(" 9\n"));
    for wrong in ["max_login_attempts", "no_such=1"] {
        site.fails(2, &["auth", "settings", wrong]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_lasts_until_logout_and_its_token_file_is_private() {
    let site = Site::start().await;
    let add = ["user", "add", "oli", "--role", "operator"];
    site.with_stdin(&add, "battery staple\n");
    let oli = Site::new(&site.url);
    let login = ["--url", &site.url, "--insecure", "login", "--username", "oli"];
    let guess = oli.fails(4, &[&login[..], &["--password", "guess"]].concat());
    assert!(guess.contains("Incorrect username or password"), "{guess}");
    let output = oli.with_stdin(&login, "battery staple\n");
    assert!(output.starts_with("logged in as oli (operator) until "), "{output}");
    oli.ok(&["group", "list"]);
    let refused = oli.fails(4, &["session", "disconnect", "1"]);
    assert!(refused.starts_with("bngctl: Admin role required\nhint: your role"), "{refused}");
    assert!(refused.contains("\nmissing permission: subscribers:write"), "{refused}");

    let mode = |path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
    let dir = oli.profile().parent().unwrap().to_owned();
    assert_eq!((mode(oli.profile()), mode(dir.clone())), (0o600, 0o700));
    assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 1, "no temporary file is left");
    let kept = std::fs::read_to_string(oli.profile()).unwrap();
    let set = |mode, text: &str| {
        std::fs::write(oli.profile(), text).unwrap();
        std::fs::set_permissions(oli.profile(), PermissionsExt::from_mode(mode)).unwrap();
    };
    set(0o644, &kept);
    assert!(oli.fails(1, &["group", "list"]).contains("lets others read the token"));
    set(0o600, "junk");
    assert!(oli.fails(1, &["group", "list"]).contains("log in again"));

    set(0o600, &kept);
    let token: serde_json::Value = serde_json::from_str(&kept).unwrap();
    let token = token["access_token"].as_str().unwrap();
    assert_output(&oli.ok(&["logout"]), "logged out");
    assert!(!oli.profile().exists());
    let revoked = ["--url", &site.url, "--insecure", "--token", token, "group", "list"];
    assert!(oli.fails(4, &revoked).contains("hint: log in"));
    oli.fails(4, &["--url", &site.url, "--insecure", "logout"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn root_on_a_member_resets_a_lost_password_and_nobody_else_can() {
    let site = Site::start().await;
    let data = site.home.path().join("bng1");
    let ca = data.join("identity/ca.pem");
    let login = |password| {
        let trust = ["--url", &site.url, "--ca", ca.to_str().unwrap()];
        site.run(&[&trust[..], &["login", "-u", "ann", "--password", password]].concat())
    };
    for _ in 0..5 {
        assert_eq!(login("a wrong guess").0, 4);
    }
    assert_eq!(login("correct horse").0, 4, "locked out");

    // Loopback and the bootstrap token are not enough without access to the data directory.
    let token = std::fs::read_to_string(data.join("bootstrap-token")).unwrap();
    let http = reqwest::Client::builder().danger_accept_invalid_certs(true).build().unwrap();
    for proof in [String::new(), "0".repeat(32)] {
        let body =
            serde_json::json!({ "username": "ann", "password": "not by root", "proof": proof });
        let request = http.post(format!("{}/api/v1/auth/reset-password", site.url));
        assert_eq!(
            request.bearer_auth(token.trim()).json(&body).send().await.unwrap().status(),
            401
        );
    }

    let reset = [
        "--url",
        &site.url,
        "user",
        "reset",
        "ann",
        "--remove-2fa",
        "--data-dir",
        data.to_str().unwrap(),
    ];
    let done = site.with_stdin(&reset, "a new password\n");
    assert_output(&done, "user ann has a new password; existing logins are revoked");
    assert!(!data.join("reset-proof").exists());
    site.fails(4, &["user", "list"]);
    assert_eq!(login("a new password").0, 0);
    assert_table(
        &site.ok(&["audit", "--kind", "change", "--limit", "1"]),
        &[],
        "
WHEN  USER  FROM  ACTION  OBJECT  OUTCOME
*  root on bng1  127.0.0.1  user.reset  user/ann  done",
    );
}
