import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { isIP, type Socket } from "node:net";
import { connect, createSecureContext, type SecureContext } from "node:tls";

import { CallCredentials, ChannelCredentials, type experimental } from "@grpc/grpc-js";

import { InvalidArgumentError } from "./errors.js";
import { readSmallFile, type TlsFiles } from "./settings.js";

const HANDSHAKE_MS = 20_000;

/**
 * TLS for the connections to one node.
 *
 * `credentials.createSsl` of grpc-js does not fit. Its handshake with a frozen node never ends and keeps the process
 * alive, it sends IP addresses as server names, which Node deprecates, and it never sees a renewed certificate. The
 * interface used here is experimental, so package.json allows only one minor version of grpc-js.
 */
export class TlsCredentials extends ChannelCredentials {
  readonly #host: string;
  #context: SecureContext;

  constructor(
    address: string,
    private readonly files: TlsFiles,
  ) {
    super();
    this.#host = address.replace(/^\[|\]?:\d+$/g, "");
    this.#context = load(files);
  }

  override _isSecure(): boolean {
    return true;
  }

  override _equals(other: ChannelCredentials): boolean {
    return other === this;
  }

  override _createSecureConnector(): experimental.SecureConnector {
    return {
      connect: async (socket) => ({ socket: await this.#handshake(socket), secure: true }),
      waitForReady: () => Promise.resolve(),
      getCallCredentials: () => CallCredentials.createEmpty(),
      destroy: () => {},
    };
  }

  async #handshake(plain: Socket): Promise<Socket> {
    try {
      this.#context = load(this.files);
    } catch (error) {
      process.emitWarning(`keeping the previous TLS files: ${(error as Error).message}`, "FencepostWarning");
    }
    const socket = connect({
      socket: plain.unref(),
      host: this.#host,
      servername: isIP(this.#host) ? undefined : this.#host,
      secureContext: this.#context,
      rejectUnauthorized: true,
      ALPNProtocols: ["h2"],
    });
    // An error after an abandoned handshake must not end the process.
    socket.on("error", () => {});
    await once(socket, "secureConnect", { signal: AbortSignal.timeout(HANDSHAKE_MS) });
    return socket;
  }
}

function load({ caFile, certFile, keyFile }: TlsFiles): SecureContext {
  const ca = readCertificates("caFile", caFile);
  const cert = certFile && readCertificates("certFile", certFile);
  const key = keyFile && readSmallFile("keyFile", keyFile);
  if (keyFile && !key) throw new InvalidArgumentError("keyFile", "is empty");
  try {
    return createSecureContext({ ca, cert, key });
  } catch (error) {
    throw new InvalidArgumentError("keyFile", `must contain the key of the certificate (${(error as Error).message})`);
  }
}

function readCertificates(field: string, path: string): string {
  const pem = readSmallFile(field, path);
  try {
    new X509Certificate(pem);
  } catch {
    throw new InvalidArgumentError(field, "must contain a certificate in PEM format");
  }
  return pem;
}
