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
async function api(method, path, data, type = "application/json") {
  const headers = { Authorization: `Basic ${btoa(`admin:${ADMIN_PASSWORD}`)}`, Accept: "application/json", "Content-Type": type };
  const response = await context.request.fetch(path, { method, data: data && JSON.stringify(data), headers });
  assert.ok(response.ok(), `${method} ${path}: ${await response.text()}`);
  return response;
}

/** @param {string | RegExp} name */
async function follow(name, role = /** @type {"link" | "button"} */ ("link")) {
  await Promise.all([page.waitForEvent("load"), page.getByRole(role, { name, exact: true }).first().click()]);
  await page.mouse.move(0, 0); // a row under the pointer would hold back the refresh
}

/**
 * @param {string} button
 * @param {Record<string, string>} fields
 */
async function submit(button, fields = {}) {
  for (const [name, value] of Object.entries(fields)) await page.fill(`[name=${name}]`, value);
  await follow(button, "button");
}

/**
 * Presses a button in the table row that has the text.
 * @param {string} text
 * @param {string} button
 */
const inRow = (text, button) =>
  Promise.all([page.waitForEvent("load"), page.getByRole("row").filter({ hasText: text }).getByText(button, { exact: true }).click()]);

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
    const edges = await page.locator(".failure, .error").evaluateAll((errors) => errors.map((error) => error.getBoundingClientRect().right));
    assert.ok(edges.every((right) => right <= width), `${name} has an error off screen`);
  }
}

const join = () => api("PUT", `/v1/consumer/register?consumerId=c1&group=${encodeURIComponent(GROUP)}&topic=orders`);
const poll = () => api("POST", "/v1/consumer/poll?consumerId=c1&ack=none&wait=10s&format=json");
const lag = async () => (await (await api("GET", "/v1/groups")).json()).groups[0].lag;

test("sign in", async () => {
  const response = await page.goto("/");
  assert.match(response?.headers()["content-security-policy"] ?? "", /^default-src 'none'; script-src 'self';/);
  await submit("Sign in", { user: "admin", password: "wrong" });
  await page.getByRole("alert").waitFor();
  await inspect("sign-in");
  await submit("Sign in", { password: ADMIN_PASSWORD });
  await see("3 of 3 brokers ready");
  await inspect("home-new");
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

test("produce a record and find it by its content", async () => {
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
  await submit("Find", { q: "", field: `note = ${JSON.stringify(MARKUP)}` });
  await see("Found 1 in 1 record.");
  await inspect("field");
  await submit("Find", { field: `note ${MARKUP}` });
  assert.match(await page.getByRole("alert").innerText(), /blink.*the value must be/);
  await inspect("field-error");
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
  for (let i = 0; i < 50 && !(await page.isVisible("[name=selected]")); i++) await follow("Dead letters");
  await inspect("dead-letters");
  await page.check("[name=selected]");
  await submit("Redeliver selected");
  await submit("Redeliver dead letters");
  await see("No open dead letters");
  const again = (await poll()).headers()["skein-poll-id"];
  await api("POST", "/v1/consumer/nack?consumerId=c1", { ack: again, reason: MARKUP });
  await api("POST", `/v1/consumer/commit?consumerId=c1&ack=${again}`);
  await follow("Overview");
  await see(`1 not redelivered; the most frequent error is: ${MARKUP}`);
  await inspect("home-dead-letters");
  await page.locator(".findings li").filter({ hasText: "Dead letters" }).getByRole("link").click();
  await submit("Redeliver all");
  await see("redelivers 1 dead letter.");
  await inspect("redeliver-all");
  await submit("Redeliver dead letters");
  await see("Scheduled 1 record for redelivery.");
  assert.match(await (await poll()).text(), /"orderId":1/);
  const blocked = [{ topic: "orders", partition: 4, offset: 0, error: MARKUP.repeat(20), location: MARKUP }];
  await api("POST", "/v1/consumer/heartbeat?consumerId=c1", { blocked });
  await follow("Lag");
  await see(`at ${MARKUP}`);
  await inspect("blocked");
  await api("POST", "/v1/consumer/goodbye?consumerId=c1");
});

test("find a topic's readers, and the connected clients", async () => {
  await follow("Topics");
  await follow("Size");
  await see("Size ↓");
  await see(GROUP);
  await inspect("topics-sorted");
  await follow("orders");
  await follow("Readers");
  await see(GROUP);
  await inspect("readers");
  await follow("Clients");
  const headers = { Authorization: `Basic ${btoa(`admin:${ADMIN_PASSWORD}`)}`, "User-Agent": MARKUP };
  await context.request.get("/v1/topic/orders/partitions/0/records", { headers });
  await page.getByRole("row").filter({ has: page.getByRole("cell", { name: MARKUP, exact: true }), hasText: "topic orders" }).waitFor();
  await inspect("clients");
});

test("tail", async () => {
  await page.goto("/ui/topic?topic=orders");
  await follow("Live tail", "button");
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
  await page.goto("/ui/");
  await see("no commit for");
  await inspect("home");
  await follow(`Group ${GROUP}`);
  await see("no commit for");
  await inspect("group");
  await follow("Show the first uncommitted record");
  assert.match(await page.innerText("[open] pre"), /"orderId": [23]/);
  await page.goBack();
  for (let broker = 0; broker < 3; broker++) assert.match(await (await api("GET", "/ui/groups")).text(), /Stopped/);
  await follow("Seek");
  await submit("Preview");
  await see("Replays up to 1");
  await inspect("seek");
  assert.equal(await lag(), 2);
  await submit("Move offsets");
  assert.equal(await lag(), 3);
});

test("search, stop and continue", async () => {
  await api("POST", "/v1/topics", { name: "haystack", partitions: 2 });
  const add = (/** @type {object} */ value) => api("POST", "/v1/topic/haystack/messages?partitionKey=k", value);
  await add({ needle: "first", note: MARKUP });
  for (let i = 0; i < 45; i++) await add({ filler: "x".repeat(800_000) }); // more than one step reads
  await add({ needle: "last", note: MARKUP });
  await page.goto("/ui/topic?topic=haystack");

  const isLaterStep = (/** @type {URL} */ url) => url.searchParams.has("scanned");
  await page.route(isLaterStep, () => {}); // never responds
  await submit("Find", { q: "<BLINK" });
  await see("Searching…");
  await see('"needle":"last"');
  await inspect("searching");
  await Promise.all([page.waitForEvent("requestfailed"), page.getByRole("button", { name: "Stop" }).click()]);
  await see("Search stopped.");
  await inspect("search-stopped");
  await page.unroute(isLaterStep);
  await follow("Continue");
  await see("Search complete. Found 2 in 47 records.");

  await submit("Find");
  await see("Search complete. Found 2 in 47 records.");
  assert.deepEqual((await page.locator("summary").allInnerTexts()).map((row) => /first|last/.exec(row)?.[0]), ["last", "first"]);
  await inspect("search");
  await submit("Find", { limit: "3" });
  await see("Scan limit reached. Found 1 in 3 records.");

  await page.goto("/ui/topic?topic=orders");
  await submit("Find", { key: MARKUP, header: `${MARKUP}: ${MARKUP}` });
  await see("Found 1 in 3 records.");
  await submit("Find", { until: "1h" });
  await see("No matches");
  await inspect("no-matches");
});

test("browse schemas, and produce, decode and search their records", async () => {
  const fields = [{ name: "id", type: "long" }, { name: "note", type: "string", doc: MARKUP }];
  const schemas = {
    AVRO: JSON.stringify({ type: "record", name: "Order", fields }),
    PROTOBUF: `syntax = "proto3";\n\n// ${MARKUP}\nmessage Order {\n  int64 id = 1;\n  string note = 2;\n}\n`,
    JSON: JSON.stringify({ title: MARKUP, type: "object", properties: { id: { type: "integer" }, note: { type: "string" } }, additionalProperties: false }),
  };
  const register = (/** @type {string} */ subject, /** @type {object} */ data) => api("POST", `/registry/subjects/${encodeURIComponent(subject)}/versions`, data);
  for (const [schemaType, schema] of Object.entries(schemas)) {
    const topic = schemaType.toLowerCase();
    await api("POST", "/v1/topics", { name: topic, partitions: 1 });
    await register(`${topic}-value`, { schemaType, schema });
    await page.goto(`/ui/topic/produce?topic=${topic}`);
    await submit("Produce record", { value: '{"id": 1, "note": "", "colour": "red"}' });
    assert.match(await page.getByRole("alert").innerText(), /colour/);
    await inspect("produce-schema");
    await submit("Produce record", { key: "k", value: `{"id": 9007199254740993, "note": ${JSON.stringify(MARKUP)}}` });
    assert.equal(JSON.parse(await page.innerText("pre")).note, MARKUP);
    const stored = await (await api("GET", `/ui/topic/value?topic=${topic}&partition=0&offset=0`)).body();
    assert.equal(stored[0], 0);
    await page.goto(`/ui/topic?topic=${topic}`);
    await submit("Find", { q: "9007199254740993" });
    await see("Found 1 in 1 record.");
    await page.click("summary");
    await inspect(`decoded-${topic}`);
    await page.getByRole("link", { name: /schema \d+/ }).click();
    await see("<blink");
    await inspect(`schema-${topic}`);
  }

  await follow("Schemas");
  await follow("Register a schema");
  await submit("Check compatibility", { schema: GROUP, text: schemas.AVRO });
  await inspect("confirm-schema");
  await submit("Register schema");
  await follow("New version");
  assert.equal(JSON.parse(await page.inputValue("[name=text]")).fields[1].doc, MARKUP);
  await submit("Check compatibility", { text: JSON.stringify({ type: "record", name: "Order", fields: [...fields, { name: "gift", type: "boolean" }] }) });
  assert.match(await page.getByRole("alert").innerText(), /incompatible.*gift/);
  await inspect("new-schema");
  await register(GROUP, { schema: JSON.stringify({ type: "record", name: "Order", fields: [...fields, { name: "gift", type: "boolean", default: false }] }) });
  await follow("Schemas");
  await inspect("schemas");
  await follow(GROUP);
  await see('"gift"');
  await follow("Version 1");
  assert.doesNotMatch(await page.innerText("pre"), /gift/);
  await inspect("schema-versions");
});

test("manage users, ACLs, tokens and quotas", async () => {
  const whoami = (/** @type {string} */ Authorization) => context.request.get("/v1/whoami", { headers: { Authorization } });
  await follow("Access");
  const odd = `<blink>"'&amp;#?</blink>`; // a name cannot contain "="
  await submit("Create user", { user: odd });
  await inRow(odd, "Change password");
  await inspect("password");
  await submit("Set password", { password: "a new password" });
  assert.ok((await whoami(`Basic ${btoa(`${odd}:a new password`)}`)).ok());
  await submit("Create user", { user: "shop" });
  assert.ok((await whoami(`Basic ${btoa(`shop:${await page.innerText("#secret")}`)}`)).ok());
  await inspect("users");

  await follow("ACLs");
  await page.selectOption("[name=resource]", "group");
  await submit("Add ACL", { principal: "shop", name: `${MARKUP}*` });
  await page.selectOption("[name=resource]", "cluster");
  assert.equal(await page.inputValue("[name=operation]"), "", "a cluster cannot be read");
  await page.selectOption("[name=operation]", "describe");
  await submit("Add ACL", { principal: `Cert:${MARKUP}` });
  await see(`every group that starts with ${MARKUP}`);
  await inspect("acls");
  await inRow("Cert:", "Remove");
  await inspect("confirm-acl");
  await submit("Remove ACL");
  assert.deepEqual((await (await api("GET", "/v1/acls")).json()).acls, [{ principal: "User:shop", resource: "group", name: MARKUP, prefix: true, operation: "read" }]);

  await follow("Tokens");
  await submit("Create token", { user: "shop", description: MARKUP });
  const token = await page.innerText("#secret");
  assert.ok((await whoami(`Bearer ${token}`)).ok());
  await page.reload();
  assert.equal(await page.innerText("#secret"), token);
  assert.ok(!page.url().includes(token));
  await inspect("tokens");
  await inRow(MARKUP, "Revoke");
  await submit("Revoke token");
  assert.ok(!(await page.content()).includes("blink") && !(await page.content()).includes(token));

  await follow("Quotas");
  await submit("Save quota", { principal: `Cert:${MARKUP}`, produce: "10MiB" });
  await inRow(MARKUP, "Edit");
  await submit("Save quota", { connections: "5" });
  await see("connections unlimited");
  await submit("Replace quota");
  await inspect("quotas");
  assert.deepEqual((await (await api("GET", "/v1/quotas")).json()).quotas, [{ principal: `Cert:${MARKUP}`, produceBytesPerSecond: 10 << 20, connections: 5 }]);

  await follow("Transactions");
  await see("No open transactions");
  await inspect("transactions");
  await follow("Cluster");
  await follow("Links");
  await inspect("links");
  await follow("Backups");
  await inspect("backups");
});

test("a form takes effect once, through a double click, Back and a reload", async () => {
  await api("POST", "/v1/topics", { name: "once", partitions: 1 });
  await page.goto("/ui/topic/produce?topic=once");
  await page.fill("[name=value]", "one");
  await page.getByRole("button", { name: "Produce record" }).dblclick({ delay: 30 });
  await see("Record produced at offset 0 of partition 0.");
  await page.reload();
  assert.equal(await page.locator("#outcome").count(), 0);
  assert.equal((await (await api("GET", "/v1/topics/once")).json()).logs[0].end, 1);

  await follow("Settings");
  await submit("Review changes", { retentionMs: "3h" });
  await submit("Go back");
  assert.equal(await page.inputValue("[name=retentionMs]"), "3h");
  await submit("Review changes");
  await submit("Apply changes");
  await page.goBack(); // to the review, which was the response to a POST
  await page.getByRole("button", { name: "Review changes" }).waitFor();

  await submit("Delete topic");
  await page.keyboard.press("Enter"); // on Go back
  await page.waitForURL("**/ui/topic/settings?topic=once*");
  await api("DELETE", "/v1/topics/once");
});

test("a read-only user can change nothing", async () => {
  await api("PUT", "/v1/users/viewer", { password: "viewer password" });
  const grants = Object.entries({ topic: "read", group: "describe", cluster: "describe" });
  await api("POST", "/v1/acls", { acls: grants.map(([resource, operation]) => ({ principal: "viewer", resource, name: "*", operation })) });
  const { secret: token } = await (await api("POST", "/v1/tokens", { user: "viewer" })).json();
  await submit("Sign out");
  await submit("Use token", { token });
  await follow("Topics");
  await inspect("topics");
  assert.equal(await page.getByRole("link", { name: "Access" }).count(), 0);
  await follow("Schemas");
  await see("No schemas that you may see");
  await page.goto("/ui/topic/settings?topic=orders");
  await see("Retention time");
  assert.equal(await page.locator("main :is(button, input, select):enabled:not([type=hidden])").count(), 0);

  const form = { topic: "orders", group: GROUP, retentionMs: "1s", to: "latest", delete: "shop", confirmed: "" };
  const paths = ["topics/new", "topic/produce", "topic/settings", "topic/delete", "group/seek", "group/delete", "group/dead-letters?do=retry-all"];
  for (const path of [...paths, "access/users", "access/tokens", "access/quotas"]) {
    const response = await context.request.post(`/ui/${path}`, { form });
    assert.equal(response.status(), 403, path);
    assert.match(await response.text(), /User:viewer needs/);
  }
  assert.equal(await lag(), 3);
});

test("inspect a queue whose webhook fails", async () => {
  const queue = `jobs${MARKUP}`;
  const path = `/v1/queues/${encodeURIComponent(queue)}`;
  await api("POST", "/v1/topics", { name: "images", partitions: 2 });
  await api("PUT", path, { topics: ["images"], retryDelay: "1h", filter: [`kind=${MARKUP}`] });
  const records = Array.from({ length: 12 }, (_, image) => ({ value: { image }, headers: { kind: MARKUP } }));
  await api("POST", "/v1/topic/images/messages?partition=0", records, "application/vnd.skein.records+json");
  const [dead, ...failed] = await (await api("POST", `${path}/receive?topic=images&maxRecords=4&wait=10s`)).json();
  await api("POST", `${path}/nack`, { receipts: [dead.receipt], dead: true, reason: `corrupt ${MARKUP}` });
  await api("POST", `${path}/nack`, { receipts: failed.map((/** @type {{receipt: string}} */ r) => r.receipt), reason: `busy ${MARKUP}` });
  await api("PATCH", path, { push: "broken" });
  await page.goto(`/ui/group?group=${encodeURIComponent(queue)}`); // redirects to the queue's page
  await see("last push error: status 502");
  await see(`busy ${MARKUP}`);
  await see(`kind=${MARKUP}`);
  await inspect("queue");
  await follow("Dead letters");
  await see(`corrupt ${MARKUP}`);
  await see("To retry or discard letters, you need");
  assert.equal(await page.locator("main [name=do]").count(), 0);
  await inspect("queue-letters-read-only");
  await follow("Jobs");
  await see('{"image":1}');
  await see(`busy ${MARKUP}`);
  assert.equal(await page.locator("main [name=do]").count(), 0);
  await inspect("jobs-read-only");
  await page.goto(`${MONITOR_URL}/ui/groups`);
  await see(queue); // the list refreshes, and the queue has no page before the monitor's next sample
  await follow(queue);
  await see("work queue");
  await inspect("monitor-queue");
  await api("DELETE", path);
});

const QUEUE = `../mail?#${MARKUP}`;
const QUEUE_API = `/v1/queues/${encodeURIComponent(QUEUE)}`;
/** The ids of the queue's jobs, in the order of their payloads' numbers. @type {string[]} */
const ids = [];

/**
 * Leases the next job as a worker whose name is markup, and settles it if there is a verb.
 * @param {"ack" | "nack"} [verb]
 */
async function work(verb, options = {}) {
  const headers = { Authorization: `Basic ${btoa(`admin:${ADMIN_PASSWORD}`)}`, "Skein-Worker": encodeURIComponent(`web-1 ${MARKUP}`) };
  const [job] = await (await context.request.post(`${QUEUE_API}/receive?topic=mail&wait=10s&lease=10m`, { headers })).json();
  if (verb) await api("POST", `${QUEUE_API}/${verb}`, { receipts: [job.receipt], ...options });
}

/** @param {number[]} jobs */
const statesOf = (...jobs) => Promise.all(jobs.map(async (n) => (await (await api("GET", `${QUEUE_API}/jobs/${ids[n]}`)).json()).state));

/** @param {number[]} jobs */
async function select(...jobs) {
  for (const n of jobs) await page.getByLabel(`Select ${ids[n]}`, { exact: true }).check();
}

test("find a job, its error and its worker", async () => {
  await page.goto("/ui/queues");
  await submit("Sign out");
  await submit("Sign in", { user: "admin", password: ADMIN_PASSWORD });
  await api("POST", "/v1/topics", { name: "mail", partitions: 1 });
  await api("PUT", QUEUE_API, { topics: ["mail"], retryDelay: "1h" });
  await api("PUT", "/v1/queues/audit", { topics: ["mail"], from: "earliest" });
  const records = Array.from({ length: 14 }, (_, n) => ({ key: MARKUP, value: { n, note: MARKUP }, headers: n < 12 ? {} : { "skein-delay": "1h" } }));
  await api("POST", "/v1/topic/mail/messages", records, "application/vnd.skein.records+json");
  ids.push(...(await (await api("GET", `${QUEUE_API}/jobs`)).json()).jobs.map((/** @type {{id: string}} */ job) => job.id));
  await work("ack"); // job 0
  for (const n of [1, 2, 3]) await work("nack", { reason: `timeout after ${n}s ${MARKUP}\n  at ${"send".repeat(40)} (mail.js:${n})` });
  for (const n of [4, 5, 6]) await work("nack", { dead: true, reason: `no user ${n} ${MARKUP}` });
  await work("nack", { dead: true, reason: "corrupt template" }); // job 7
  await work(); // job 8 keeps running

  await follow("Queues");
  await inspect("queues");
  await submit("Find job", { id: ids[1] });
  await see("2 queues read this topic");
  await inspect("find-job");
  await follow(QUEUE);
  await see("(mail.js:1)");
  assert.deepEqual(JSON.parse(await page.innerText("pre.kind-JSON")), { n: 1, note: MARKUP });
  await inspect("job");
  await follow("Summary");
  await see("1 worker");
  await inspect("queue-summary");
  await follow("Workers");
  await see(`web-1 ${MARKUP}`);
  await inspect("workers");
  await follow("1 job");
  assert.deepEqual(await page.locator(".facts a").allInnerTexts(), [ids[8]]);
  await follow("Unfinished");
  await inspect("jobs");
  await submit("Search", { q: ids[0] });
  await see("A worker has acknowledged it.");
});

test("run and cancel jobs", async () => {
  await follow("Failures");
  await follow(`timeout after * ${MARKUP}`);
  await page.getByLabel("Select page").check();
  await submit("Run now");
  await see("ends the wait of 3 jobs");
  assert.deepEqual(await statesOf(1), ["waiting"]);
  await submit("Run now");
  await see("The wait of 3 jobs has ended.");
  await inspect("jobs-run");
  assert.deepEqual(await statesOf(1, 2, 3), ["ready", "ready", "ready"]);

  await follow(/^Waiting/);
  await submit("Search", { q: '"n":12' });
  await follow(ids[12]);
  await submit("Cancel job");
  await submit("Cancel job");
  await see("Canceled 1 job.");

  await follow("Jobs");
  await select(8, 9);
  await submit("Cancel jobs");
  await see("Force: cancel 1 leased job");
  await inspect("confirm-cancel");
  await submit("Cancel jobs");
  await see(`${ids[8]} is left as it is`);
  await inspect("jobs-partly-canceled");
  assert.deepEqual(await statesOf(8, 9, 12), ["leased", "canceled", "canceled"]);
  await follow(ids[8]);
  await submit("Cancel job");
  await page.getByLabel("Force").check();
  await submit("Cancel job");
  assert.deepEqual(await statesOf(8), ["canceled"]);
  await see("It was canceled while it ran. A handler may continue");
  await submit("Run again");
  await submit("Run again");
  assert.deepEqual(await statesOf(8), ["ready"]);
});

test("retry and discard dead letters", async () => {
  for (let i = 0; i < 50 && !(await page.getByText("All errors (4)").count()); i++) await follow("Dead letters");
  await inspect("queue-letters");
  await follow("Failures");
  await inspect("failures");
  await inRow("corrupt template", "Discard");
  await see("discards 1 dead letter with the error “corrupt template”");
  await submit("Discard dead letters");
  await see("Discarded 1 dead letter.");

  await page.selectOption("[name=error]", `no user * ${MARKUP}`);
  await submit("Filter");
  await follow(ids[4]);
  await see(`no user 4 ${MARKUP}`);
  await inspect("job-dead");
  await submit("Retry");
  await submit("Retry dead letters");
  await select(5);
  await submit("Discard selected");
  await submit("Discard dead letters");
  await submit("Retry all");
  await see("retries 1 dead letter.");
  await inspect("confirm-retry");
  await submit("Retry dead letters");
  await see("Retried 1 job.");
  await see("No open dead letters");
  assert.deepEqual(await statesOf(4, 5, 6, 7), ["ready", "dead", "ready", "dead"]);
});

test("pause, limit and purge a queue", async () => {
  const queue = async () => (await api("GET", QUEUE_API)).json();
  await submit("Pause queue");
  assert.equal((await queue()).paused, true);
  await follow("Settings");
  await inspect("queue-settings");
  await submit("Review changes", { maxRate: "100/m" });
  await see("Rate limit: No limit → 100/1m");
  await submit("Apply changes");
  await submit("Resume queue");
  const { paused, maxRate } = await queue();
  assert.deepEqual([paused, maxRate], [false, "100/1m"]);

  await submit("Purge backlog");
  await see("This cancels 2 jobs");
  await page.getByLabel("Also cancel 6 jobs delivered before").check();
  await inspect("confirm-purge");
  await submit("Purge queue");
  await see("Canceled 8 jobs. Any others were kept.");
  await api("POST", `${QUEUE_API}/jobs/${ids[10]}/retry`);
  await page.reload(); // must not send the form again
  assert.deepEqual(await statesOf(10, 11, 13), ["ready", "canceled", "waiting"]);
  await submit("Purge backlog");
  await page.getByLabel("Also cancel 1 job waiting for a first delivery").check();
  await submit("Purge queue");
  assert.deepEqual(await statesOf(10, 13), ["ready", "canceled"]);
});

test("pause and delete a schedule", async () => {
  const path = `/v1/schedules/${encodeURIComponent(MARKUP)}`;
  await api("PUT", path, { topic: "mail", value: { note: MARKUP }, every: "1s" });
  await api("PUT", "/v1/schedules/nightly", { topic: "mail", value: "report", cron: "0 3 * * *", timeZone: "Europe/Lisbon" });
  const lastRun = page.locator('[data-label="Last run"] a');
  for (let i = 0; i < 200 && !(await lastRun.count()); i++) await follow("Schedules");
  await inRow(MARKUP, "Pause");
  assert.equal((await (await api("GET", path)).json()).paused, true);
  await inspect("schedules");
  await lastRun.click();
  await see("skein-scheduled-at");
  await follow("Queues");
  await follow("Schedules");
  await inRow(MARKUP, "Resume");
  await see("is resumed.");
  await inRow("nightly", "Run now");
  await submit("Run now");
  await see("The schedule has written the job");
  await inRow(MARKUP, "Delete");
  await inspect("confirm-schedule");
  await submit("Delete schedule");
  assert.deepEqual((await (await api("GET", "/v1/schedules")).json()).schedules.map((/** @type {{name: string}} */ s) => s.name), ["nightly"]);
});

test("a refresh moves no other row under the pointer or the focus", async () => {
  const pause = page.getByRole("row").filter({ hasText: "nightly" }).getByText("Pause", { exact: true });
  for (const [i, engage] of [() => pause.hover(), () => pause.focus()].entries()) {
    await follow("Schedules");
    await engage();
    const before = await pause.boundingBox();
    await api("PUT", `/v1/schedules/earlier-${i}`, { topic: "mail", value: "report", every: "24h" });
    await see("It updates when the pointer and the focus have left the row.");
    assert.deepEqual(await pause.boundingBox(), before);
    if (SCREENSHOTS) await page.screenshot({ path: `${SCREENSHOTS}/held-${i}.png` });
    await page.getByRole("heading").first().click();
    await see(`earlier-${i}`);
  }
});

test("trace a failure, and see the recent past", async () => {
  await api("POST", `${QUEUE_API}/purge?retrying=true`);
  const records = Array.from({ length: 6 }, (_, n) => ({ value: { user: n } }));
  await api("POST", "/v1/topic/mail/messages", records, "application/vnd.skein.records+json");
  const location = `shop/mail.py:12 in ${MARKUP}`;
  const trace = `/srv/${"releases/".repeat(12)}${location}\n    return user["email"]\n/srv/shop/tasks.py:7 in send\n    </pre>${MARKUP}`;
  const failure = { reason: "KeyError: 'email'", location, trace };
  await work("nack", { ...failure, dead: true });
  await work("nack", { ...failure, dead: true, location: "shop/export.py:40 in row" });
  await work("nack", failure);
  await work("ack");
  await work();

  await follow("Queues");
  await follow(QUEUE);
  await see("2 jobs in all");
  await see("10 failures in all");
  assert.equal(await page.locator("#activity svg").count(), 4);
  await inspect("queue-activity");
  for (let i = 0; i < 50 && (await page.locator("#dead code").count()) < 2; i++) await follow("Failures");
  await inspect("failures-located");
  await inRow("shop/export.py", "Discard");
  await see("discards 1 dead letter with the error “KeyError: 'email'” at the location shop/export.py:40 in row");
  await submit("Discard dead letters");
  await see("Discarded 1 dead letter.");
  await follow("Show all locations");
  await page.click(".facts a");
  assert.equal(await page.textContent("#trace"), trace);
  await see(`web-1 ${MARKUP}`);
  await inspect("job-trace");

  await follow("Jobs");
  await see(/1 delivery · started/);
  await follow("Recent");
  assert.deepEqual((await page.locator(".facts .badge").allInnerTexts()).slice(0, 3), ["Acked", "Waiting", "Dead"]);
  await inspect("jobs-recent");
  await follow("Unfinished");
  await submit("Search all states", { q: '"n":0' });
  await follow(ids[0]);
  await see("Took");
  await see(`web-1 ${MARKUP}`);
  await inspect("job-done");
});

test("staff see jobs, but no actions", async () => {
  await api("PUT", "/v1/users/support", { password: "support password" });
  const acls = [
    { principal: "support", resource: "group", name: "*", operation: "describe" },
    { principal: "support", resource: "topic", name: "mail", operation: "read" },
  ];
  await api("POST", "/v1/acls", { acls });
  await submit("Sign out");
  await submit("Sign in", { user: "support", password: "support password" });
  await page.goto(`/ui/queue/jobs?queue=${encodeURIComponent(QUEUE)}&state=retrying`);
  assert.equal(await page.locator("[name=do], [name=selected]").count(), 0);
  await page.click(".facts a");
  await see('return user["email"]');
  assert.equal(await page.locator("[name=do]").count(), 0);
  await inspect("job-staff");
  await submit("Sign out");
  await submit("Sign in", { user: "admin", password: ADMIN_PASSWORD });
});

test("plan a restart, and watch the ring change after a kill", async () => {
  await page.goto("/ui/cluster/plan");
  await page.selectOption("[name=change]", "restart");
  await submit("Preview", { broker: "2" });
  await see("Leader afterwards");
  await inspect("plan");
  await follow("Brokers");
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
  await follow("Overview");
  await see("The disk of broker 2");
  await inspect("home-outage");
  await follow("Clients");
  await see("Broker 2 did not report");
});
