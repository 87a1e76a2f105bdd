// Logs in at Keycloak as ann, for TestSingleSignOn in test/faults/kube.
//
//   sign_on.js device URL    approves a terminal's login
//   sign_on.js console URL   uses the console, and then signs out
//   sign_on.js removal URL   uses the console until ann's removal from her group takes effect
import assert from "node:assert/strict";
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import { chromium } from "playwright-core";

const [task, url] = process.argv.slice(2);
const { CHROMIUM, PASSWORD = "" } = process.env;

const browser = await chromium.launch({
  executablePath: CHROMIUM,
  args: ["--disable-gpu", "--no-proxy-server", "--ignore-certificate-errors", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*"],
});
const context = await browser.newContext({ baseURL: url, ignoreHTTPSErrors: true });
context.setDefaultTimeout(120_000);
const page = await context.newPage();
const orders = page.getByRole("link", { name: "orders", exact: true });

/** @param {string} start */
async function logIn(start) {
  await page.goto(start);
  await page.fill("#username", "ann");
  await page.fill("#password", PASSWORD);
  await page.click("#kc-login");
}

async function approveDevice() {
  await logIn(url);
  await page.click("[name=accept]");
  await page.getByText("Device Login Successful").waitFor();
}

async function useConsole() {
  await logIn("/ui/topics");
  await orders.waitFor();
  assert.equal(await page.getByText("payroll").count(), 0);
  assert.equal(await page.getByRole("button", { name: "Sign out" }).count(), 0);
  assert.match((await page.locator(".account span").getAttribute("title")) ?? "", /^OIDC:.*Group:analysts/);

  // The proxy's cookie opens only the console.
  assert.equal((await context.request.get("/v1/topics")).status(), 404);
  // A form passes the check of its origin, and is decided by ann's ACLs.
  await page.goto("/ui/topic/produce?topic=scratch");
  await page.fill("[name=value]", "1");
  await page.getByRole("button", { name: "Produce record" }).click();
  await page.getByText("Record produced").waitFor();
}

async function signOut() {
  await context.request.get("/oauth2/sign_out", { maxRedirects: 0 });
  assert.equal((await context.request.get("/ui/topics", { maxRedirects: 0 })).status(), 302);
}

async function awaitRemoval() {
  assert.ok((await context.request.post("/remove-from-group")).ok());
  const deadline = Date.now() + 180_000; // the proxy renews its token after a minute
  do {
    assert.ok(Date.now() < deadline, "ann still sees the topic");
    await setTimeout(5000);
    await page.goto("/ui/topics");
  } while ((await orders.count()) > 0);
  assert.match((await page.locator(".account span").getAttribute("title")) ?? "", /^OIDC:[^,]*$/);
}

try {
  if (task === "device") {
    await approveDevice();
  } else {
    await useConsole();
    await (task === "removal" ? awaitRemoval() : signOut());
  }
} catch (error) {
  console.error(page.url(), await page.locator("body").innerText());
  throw error;
} finally {
  await browser.close();
}
