// One user's path through the console; each test continues from the last. console_test.go starts the
// servers. Set SCREENSHOTS to a directory to save every page at desktop and phone width.
import assert from "node:assert/strict";
import process from "node:process";
import { after, afterEach, test } from "node:test";
import { chromium } from "playwright-core";

const { CHROMIUM, CONSOLE_URL, MONITOR_URL, ADMIN_PASSWORD = "", SCREENSHOTS } = process.env;
const MARKUP = `<blink title="x">'&amp;</blink>`;
const GROUP = `../50%?#${MARKUP}`;
const GROUP_API = `/v1/groups/${encodeURIComponent(GROUP)}`;

const browser = await chromium.launch({
  executablePath: CHROMIUM,
  args: ["--disable-gpu", "--no-proxy-server", "--ignore-certificate-errors", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*"],
});
after(() => browser.close());
const context = await browser.newContext({ baseURL: CONSOLE_URL, ignoreHTTPSErrors: true });
context.setDefaultTimeout(20_000);
const page = await context.newPage();

/** @type {string[]} */
const problems = [];
page.on("pageerror", (error) => problems.push(error.message));
page.on("console", (message) => /Content.Security.Policy/.test(message.text()) && problems.push(message.text()));
afterEach(() => assert.deepEqual(problems.splice(0), []));

/**
 * Calls the HTTP API as admin.
 * @param {string} method
 * @param {string} path
 * @param {object} [data]
 */
async function api(method, path, data) {
  const headers = { Authorization: `Basic ${btoa(`admin:${ADMIN_PASSWORD}`)}`, Accept: "application/json" };
  const response = await context.request.fetch(path, { method, data, headers });
  assert.ok(response.ok(), `${method} ${path}: ${await response.text()}`);
  return response;
}

/** @param {string} name */
async function follow(name, role = /** @type {"link" | "button"} */ ("link")) {
  await Promise.all([page.waitForEvent("load"), page.getByRole(role, { name, exact: true }).first().click()]);
}

/**
 * @param {string} button
 * @param {Record<string, string>} fields
 */
async function submit(button, fields = {}) {
  for (const [name, value] of Object.entries(fields)) await page.fill(`[name=${name}]`, value);
  await follow(button, "button");
}

/** @param {string | RegExp} text */
const see = (text) => page.getByText(text).filter({ visible: true }).first().waitFor();

/**
 * Checks that markup stayed text and that the page fits both screens.
 * @param {string} name of the screenshots
 */
async function inspect(name) {
  assert.equal(await page.locator("blink").count(), 0);
  for (const width of [390, 1440]) {
    await page.setViewportSize({ width, height: 900 });
    if (SCREENSHOTS) await page.screenshot({ path: `${SCREENSHOTS}/${name}-${width}.png`, fullPage: true });
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), width, `${name} overflows`);
  }
}

const join = () => api("PUT", `/v1/consumer/register?consumerId=c1&group=${encodeURIComponent(GROUP)}&topic=orders&from=earliest&ackMode=explicit`);
const poll = () => api("POST", "/v1/consumer/poll?consumerId=c1&wait=10s");
const lag = async () => (await (await api("GET", "/v1/groups")).json()).groups[0].lag;

test("sign in", async () => {
  const response = await page.goto("/");
  assert.match(response?.headers()["content-security-policy"] ?? "", /^default-src 'none'; script-src 'self';/);
  await submit("Sign in", { user: "admin", password: "wrong" });
  await page.getByRole("alert").waitFor();
  await inspect("sign-in");
  await submit("Sign in", { password: ADMIN_PASSWORD });
  await see("3 of 3 brokers ready");
  const [cookie] = await context.cookies();
  assert.deepEqual([cookie.httpOnly, cookie.secure, cookie.sameSite], [true, true, "Lax"]);
  assert.ok(!cookie.value.includes(ADMIN_PASSWORD));
});

test("create and configure a topic", async () => {
  await follow("Topics");
  await follow("New topic");
  await inspect("new-topic");
  await submit("Create topic", { topic: "orders", partitions: "3" });
  await see("No records");
  await inspect("empty");
  await follow("Settings");
  await inspect("settings");
  await submit("Review changes", { retentionMs: "2h", partitions: "5" });
  await inspect("confirm");
  await submit("Apply changes");
  const { partitions, config } = await (await api("GET", "/v1/topics/orders")).json();
  assert.deepEqual([partitions, config.retentionMs], [5, 7_200_000]);
});

test("produce a record and find it by key", async () => {
  const value = { orderId: 1, note: MARKUP };
  await follow("Produce");
  await inspect("produce");
  await submit("Produce record", { key: MARKUP, value: JSON.stringify(value), headers: `${MARKUP}: ${MARKUP}` });
  await see(`${MARKUP}: ${MARKUP}`);
  await follow("Records");
  await page.keyboard.press("/");
  await page.keyboard.insertText(MARKUP);
  await submit("Find");
  await page.press("summary", "Enter");
  assert.equal(await page.innerText("pre"), JSON.stringify(value, null, 2));
  await inspect("records");
});

test("redeliver a dead letter", async () => {
  await api("PATCH", `${GROUP_API}/config`, { maxDeliveries: 1 });
  await join();
  const ack = (await poll()).headers()["skein-poll-id"];
  await api("POST", "/v1/consumer/nack?consumerId=c1", { ack, reason: MARKUP });
  await api("POST", `/v1/consumer/commit?consumerId=c1&ack=${ack}`);
  await follow("Groups");
  await inspect("groups");
  await follow(GROUP);
  await follow("Members");
  await see("orders / 4");
  await inspect("members");
  for (let i = 0; i < 50 && !(await page.isVisible("summary")); i++) await follow("Dead letters");
  await page.click("summary");
  await inspect("dead-letters");
  await submit("Redeliver");
  await submit("Redeliver record");
  await see("Redelivered");
  assert.match(await (await poll()).text(), /"orderId":1/);
  await api("POST", "/v1/consumer/goodbye?consumerId=c1");
});

test("tail", async () => {
  await page.goto("/ui/topic?topic=orders");
  await follow("Live tail");
  for (const orderId of [2, 3]) {
    await api("POST", "/v1/topic/orders/messages", { orderId, note: MARKUP });
    await see(`"orderId":${orderId}`);
  }
  assert.equal(await page.locator("summary").count(), 3);
  await inspect("tail");
  await follow("Partitions");
  await inspect("partitions");
});

test("the monitor shows lag", async () => {
  await page.goto(`${MONITOR_URL}/`);
  await follow(GROUP);
  await see("orders / 4");
  await inspect("monitor");
});

test("seek after a preview", async () => {
  await page.goto(`/ui/group?group=${encodeURIComponent(GROUP)}`);
  await see("no commit for");
  await inspect("group");
  for (let broker = 0; broker < 3; broker++) assert.match(await (await api("GET", "/ui/groups")).text(), /Stopped/);
  await follow("Seek");
  await submit("Preview");
  await see("Replays 1");
  await inspect("seek");
  assert.equal(await lag(), 2);
  await submit("Move offsets");
  assert.equal(await lag(), 3);
});

test("a read-only user can change nothing", async () => {
  await api("PUT", "/v1/users/viewer", { password: "viewer password" });
  const grants = Object.entries({ topic: "read", group: "describe", cluster: "describe" });
  await api("POST", "/v1/acls", { acls: grants.map(([resource, operation]) => ({ principal: "viewer", resource, name: "*", operation })) });
  const { secret: token } = await (await api("POST", "/v1/tokens", { user: "viewer" })).json();
  await page.goto(`/ui/group/dead-letters?group=${encodeURIComponent(GROUP)}`);
  const letter = new URLSearchParams((await page.getByText("Permalink").getAttribute("href"))?.split("?")[1]);
  await submit("Sign out");
  await submit("Use token", { token });
  await follow("Topics");
  await inspect("topics");
  await page.goto("/ui/topic/settings?topic=orders");
  await see("Retention time");
  assert.equal(await page.locator("main :is(button, input):enabled").count(), 0);

  const form = { ...Object.fromEntries(letter), topic: "orders", group: GROUP, retentionMs: "1s", to: "latest", confirmed: "" };
  for (const path of ["topics/new", "topic/produce", "topic/settings", "topic/delete", "group/seek", "group/delete", "group/dead-letters"]) {
    const response = await context.request.post(`/ui/${path}`, { form });
    assert.equal(response.status(), 403, path);
    assert.match(await response.text(), /User:viewer needs/);
  }
  assert.equal(await lag(), 3);
});

test("plan a restart, and watch the ring change after a kill", async () => {
  await page.goto("/ui/cluster/plan");
  await page.selectOption("[name=change]", "restart");
  await submit("Preview", { broker: "2" });
  await see("Leader afterwards");
  await inspect("plan");
  await follow("Overview");
  await page.click("#theme");
  const led = page.locator('.ring [data-leader="2"]').first();
  await led.waitFor();
  await api("POST", "/kill");
  await led.waitFor({ state: "detached" });
  await see("Unreachable");
  await inspect("cluster");
  await follow("Generations");
  await see("failover");
  assert.equal(await page.getAttribute("html", "data-theme"), "dark");
  await inspect("generations");
});
