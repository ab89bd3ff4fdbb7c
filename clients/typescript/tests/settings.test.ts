import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import { rootCertificates } from "node:tls";
import { inspect } from "node:util";

import { CredentialsReloader } from "../src/credentials.js";
import { Client, type ClientOptions } from "../src/index.js";
import { resolveSettings } from "../src/settings.js";
import { dnsName, selfSigned } from "./certificates.js";
import { invalid, temporaryFile } from "./support.js";

test("variables work as people write them, and options take precedence", (t) => {
  const env = {
    FENCEPOST_ENDPOINTS: "a:1, http://b:2/ ,[::1]:3,a:1,\n",
    FENCEPOST_TIMEOUT: "1m 1.5s",
    FENCEPOST_CLUSTER_ID: "",
    FENCEPOST_CA: temporaryFile(t, rootCertificates[0]!),
    FENCEPOST_ACCESS_TOKEN_FILE: temporaryFile(t, "\ufeffsecret\r\n"),
  };
  const settings = resolveSettings({}, env);
  const { endpoints, timeoutMs, clusterId } = settings;
  const reloader = new CredentialsReloader(settings, () => {});
  reloader.close();
  const { accessToken } = reloader.current;
  assert.deepEqual(endpoints, ["a:1", "b:2", "[::1]:3"]);
  assert.deepEqual([timeoutMs, clusterId, accessToken], [61_500, undefined, "secret"]);
  assert.deepEqual(resolveSettings({ endpoints: ["c:4"] }, env).endpoints, ["c:4"]);
});

test("bad endpoints and timeouts name their field", () => {
  for (const endpoints of ["", "a", "a:0", "a:65536", "a b:1", "::1:1", "[a]:1", "https://a:1"]) {
    assert.throws(() => resolveSettings({ endpoints }, {}), invalid("endpoints"));
  }
  for (const timeout of ["10", "0s", "-1s", "1 parsec", "2d"]) {
    assert.throws(() => resolveSettings({}, { FENCEPOST_TIMEOUT: timeout }), invalid("FENCEPOST_TIMEOUT"));
  }
});

test("single calls are set with true, 1, false or 0", () => {
  const resolve = (text: string, options = {}) =>
    resolveSettings(options, { FENCEPOST_SINGLE_CALLS: text }).singleCalls;
  assert.deepEqual(
    [" True ", "1", "FALSE", "0", ""].map((text) => resolve(text)),
    [true, true, false, false, false],
  );
  assert.equal(resolve("1", { singleCalls: false }), false);
  assert.throws(() => resolve("yes"), invalid("FENCEPOST_SINGLE_CALLS"));
  assert.throws(() => resolve("", { singleCalls: "false" }), invalid("singleCalls"));
});

test("bad TLS settings fail at once, and show no secret", (t) => {
  const caFile = temporaryFile(t, rootCertificates[0]!);
  const garbage = temporaryFile(t, "two s3cr3t words");
  const cases: [string, ClientOptions][] = [
    ["ca", { ca: caFile } as ClientOptions],
    ["caFile", { caFile: garbage }],
    ["caFile", { caFile: temporaryFile(t, rootCertificates[0]! + "\n".repeat(4 << 20)) }],
    ["caFile", { accessTokenFile: garbage }],
    ["keyFile", { caFile, certFile: caFile }],
    ["keyFile", { caFile, certFile: caFile, keyFile: garbage }],
    ["accessTokenFile", { caFile, accessTokenFile: garbage }],
    ["accessTokenFile", { caFile, accessTokenFile: "s3cr3t" }],
  ];
  for (const [field, options] of cases) {
    assert.throws(() => new Client(options), invalid(field));
    assert.throws(
      () => new Client(options),
      (error) => !inspect(error).includes("s3cr3t"),
    );
  }
});

test("empty variables count as unset", () => {
  const names = [
    "ENDPOINTS",
    "TIMEOUT",
    "CLUSTER_ID",
    "HOLDER",
    "CA",
    "CERT",
    "KEY",
    "ACCESS_TOKEN_FILE",
    "SINGLE_CALLS",
  ];
  const env = Object.fromEntries(names.map((name) => [`FENCEPOST_${name}`, ""]));
  assert.deepEqual(resolveSettings({}, env), resolveSettings({}, {}));
});

test("https:// needs a CA, whose parts may have byte order marks", (t) => {
  const endpoints = "https://a:1/, ";
  assert.throws(() => resolveSettings({ endpoints }, {}), /needs TLS, so set caFile/);
  const parts = rootCertificates.slice(0, 2);
  const caFile = temporaryFile(t, parts.map((part) => `\ufeff${part}\n`).join(""));
  const settings = resolveSettings({ endpoints, caFile }, {});
  assert.deepEqual(settings.endpoints, ["a:1"]);
});

test("the comments of a CA file are ignored", async (t) => {
  const caFile = temporaryFile(t, "");
  for (const comment of ["# Zürich\n", "# -----BEGIN CERTIFICATE-----\n"]) {
    writeFileSync(caFile, comment + rootCertificates[0]!, "latin1");
    await assert.doesNotReject(() => new Client({ caFile }).close());
  }
});

test("a certificate and its key may have comments in Latin-1", async (t) => {
  const { cert, key } = selfSigned(dnsName("client"));
  const [certFile, keyFile] = [cert, key].map((pem) => {
    const file = temporaryFile(t, "");
    writeFileSync(file, `# Zürich\nfriendlyName: André\n${pem}# Malmö`, "latin1");
    return file;
  });
  await assert.doesNotReject(() => new Client({ caFile: certFile, certFile, keyFile }).close());
});

test("an indented CA is read, and a disabled one is not", async (t) => {
  const ca = rootCertificates[0]!.trim();
  const damaged = ca.slice(0, 110) + ca.slice(118);
  for (const text of [
    ca.replace(/^/gm, "  "),
    ca.replaceAll("CERTIFICATE", "TRUSTED CERTIFICATE"),
    `# ------${ca}`,
    `${ca}\n${damaged.replace(/^/gm, "#")}`,
    `${ca}\n${`\ufeff${damaged}`.replace(/^/gm, "# ")}`,
    `${ca}\n${(damaged + damaged).replace(/^/gm, "# ")}`,
  ]) {
    await assert.doesNotReject(() => new Client({ caFile: temporaryFile(t, text) }).close(), text);
  }
});

test("a joined file with an unreadable CA is refused", (t) => {
  const caFile = temporaryFile(t, "");
  const ca = `${rootCertificates[0]!.trim()}\n`;
  const utf16 = Buffer.from(ca, "utf16le").toString("latin1");
  const encoding = /caFile must name a text file in UTF-8, not UTF-16 or DER/;
  const unread = /caFile has a certificate that cannot be read/;
  for (const [part, cause] of [
    [utf16, encoding],
    [`\xff\xfe${utf16}`, encoding],
    ["\x30\x82\x01\x00", encoding],
    [ca.slice(0, 99), /caFile has an unfinished PEM block/],
    [`${ca.slice(0, 99)}\n`, /caFile has an unfinished PEM block/],
    [ca.slice(99), unread],
    [`# staging${ca}`, unread],
    [`subject=a${ca}`, unread],
    [ca.replaceAll("CERTIFICATE", "PKCS7"), unread],
    [ca.replaceAll("CERTIFICATE", "X509 CERTIFICATE"), unread],
    [`${ca.slice(0, 110)}*${ca.slice(111)}`, /caFile has a damaged certificate/],
    [`${ca.slice(0, 110)}\xfc${ca.slice(110)}`, /caFile has a damaged certificate/],
    [ca.slice(0, 110) + ca.slice(118), /caFile has a damaged certificate/],
  ] as const) {
    for (const joined of [part + ca, ca + part + ca, ca + part]) {
      writeFileSync(caFile, joined, "latin1");
      assert.throws(() => new Client({ caFile }), cause, joined);
    }
  }
});

test("errors hide a misplaced token", () => {
  for (const name of ["FENCEPOST_ENDPOINTS", "FENCEPOST_SINGLE_CALLS"])
    assert.throws(() => resolveSettings({}, { [name]: `fencepost_${"5e".repeat(32)}` }), /"<hidden>"/);
});

test("an encrypted key is named", (t) => {
  const caFile = temporaryFile(t, rootCertificates[0]!);
  for (const start of ["ENCRYPTED PRIVATE KEY-----\n", "EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n"]) {
    const keyFile = temporaryFile(t, `-----BEGIN ${start}`);
    assert.throws(() => new Client({ caFile, certFile: caFile, keyFile }), /keyFile contains an encrypted key/);
  }
});
