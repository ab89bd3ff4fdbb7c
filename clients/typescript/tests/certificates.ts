import { generateKeyPairSync, sign, X509Certificate } from "node:crypto";

/** Encodes an ASN.1 value of up to 255 bytes. */
function der(tag: number, ...parts: (Buffer | string | number[])[]): Buffer {
  const body = Buffer.concat(parts.map((part) => Buffer.from(part)));
  return Buffer.from([tag, ...(body.length < 128 ? [] : [0x81]), body.length, ...body]);
}
const sequence = (...parts: Buffer[]) => der(0x30, ...parts);
export const ipAddress = (...bytes: number[]) => der(0x87, bytes);
export const dnsName = (name: string) => der(0x82, name);

/** Node can read certificates, but has no function that makes one. */
export function selfSigned(altName: Buffer): { cert: string; key: string } {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const [version, serial, ed25519] = [der(0xa0, der(2, [2])), der(2, [1]), sequence(der(6, [43, 101, 112]))];
  const name = sequence(der(0x31, sequence(der(6, [85, 4, 3]), der(0x0c, "test"))));
  const validity = sequence(der(0x17, "200101000000Z"), der(0x18, "99991231235959Z"));
  const extensions = der(0xa3, sequence(sequence(der(6, [85, 29, 17]), der(4, sequence(altName)))));
  const subjectKey = publicKey.export({ type: "spki", format: "der" });
  const body = sequence(version, serial, ed25519, name, validity, name, subjectKey, extensions);
  return {
    cert: new X509Certificate(sequence(body, ed25519, der(3, [0], sign(null, body, privateKey)))).toString(),
    key: privateKey.export({ type: "pkcs8", format: "pem" }).toString(),
  };
}
