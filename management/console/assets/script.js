"use strict";
// Live updates, a staleness indicator, confirmations and keyboard shortcuts.

const clock = document.getElementById("clock");
const live = document.querySelector("[data-live]");
let lastFrameAt = Date.now();
let socket;

// The clock shows the site's time zone, not the browser's.
const pad = (n) => String(n).padStart(2, "0");
const seconds = (time) => time.split(":").reduce((sum, part) => sum * 60 + Number(part), 0);
const formatTime = (s) => [s / 3600 % 24, s / 60 % 60, s % 60].map((part) => pad(Math.floor(part))).join(":");
let time = clock && { s: seconds(clock.textContent), at: Date.now() };

// Applies the HTML fragments of a WebSocket frame. Defers a fragment with links or buttons while it has the pointer or
// the focus.
function applyFrame(frame) {
  for (const [name, html] of Object.entries(frame.parts)) {
    const part = live.querySelector(`[data-part="${name}"]`);
    if (part) part.pendingHtml = html;
  }
  for (const part of live.querySelectorAll("[data-part]")) {
    if (part.pendingHtml === undefined || part.matches(":hover, :focus-within") && part.querySelector("a, button")) continue;
    part.innerHTML = part.pendingHtml;
    delete part.pendingHtml;
  }
  time = { s: seconds(frame.time), at: lastFrameAt };
  const site = document.title.split(" · ").slice(1);
  document.title = [frame.title, ...site].join(" · ");
}

function connect() {
  if (!live || document.hidden || socket) return;
  const url = new URL(live.dataset.live, location.href);
  url.protocol = "wss:";
  const current = new WebSocket(url);
  socket = current;
  current.onmessage = (message) => { lastFrameAt = Date.now(); applyFrame(JSON.parse(message.data)); };
  current.onclose = () => { if (socket === current) { socket = undefined; setTimeout(connect, 500); } };
}

function disconnect() {
  const old = socket;
  socket = undefined;
  if (old) old.close();
}

document.addEventListener("visibilitychange", () => {
  if (document.hidden) { disconnect(); return; }
  lastFrameAt = Date.now();
  connect();
});

const start = Date.now();
function tick() {
  if (clock && live) {
    const age = Math.floor((Date.now() - lastFrameAt) / 1000);
    clock.textContent = age < 3 ? formatTime(time.s + (Date.now() - time.at) / 1000) : `${age} s old`;
    document.body.classList.toggle("stale", age >= 10);
    // A node that loses power never closes the socket. If all nodes share one DNS name, reconnecting reaches another
    // node.
    if (age >= 10 && socket?.readyState === WebSocket.OPEN) { disconnect(); connect(); }
  }
  for (const time of document.querySelectorAll("time[data-until]")) {
    const now = Number(clock.dataset.at) + (Date.now() - start) / 1000;
    const left = Math.max(0, Math.round(Number(time.dataset.until) - now));
    time.textContent = `${pad(Math.floor(left / 60))}:${pad(left % 60)}`;
  }
}

// Requests confirmation for destructive actions.
document.addEventListener("submit", (event) => {
  const form = event.target;
  const choices = () => Array.from(form.querySelectorAll("select"), (select) => select.selectedOptions[0].text);
  const question = "askChoices" in form.dataset ? `${choices().join(": ")}?` : form.dataset.ask;
  if (question && !confirm(question)) event.preventDefault();
});

document.addEventListener("click", async (event) => {
  const button = event.target.closest("[data-copy]");
  if (!button) return;
  await navigator.clipboard.writeText(document.querySelector(button.dataset.copy).textContent.trim());
  button.textContent = "Copied";
});

// Shortcuts: `/` focuses the search, the arrow keys move between rows, `?` shows the help.
document.addEventListener("keydown", (event) => {
  if (event.target.matches("input, textarea, select") || event.ctrlKey || event.metaKey || event.altKey) return;
  const links = [...document.querySelectorAll("tbody a")];
  const at = links.indexOf(document.activeElement);
  if (event.key === "/") document.getElementById("search")?.focus();
  else if (event.key === "ArrowDown" && links.length) links[Math.min(at + 1, links.length - 1)].focus();
  else if (event.key === "ArrowUp" && at > 0) links[at - 1].focus();
  else if (event.key === "?") document.getElementById("keys")?.showModal();
  else return;
  event.preventDefault();
});

// On a phone, the menu starts closed.
const narrow = matchMedia("(max-width: 48rem)");
const fitMenu = () => document.getElementById("menu")?.toggleAttribute("open", !narrow.matches);
narrow.addEventListener("change", fitMenu);
fitMenu();

connect();
tick();
setInterval(tick, 1000);
