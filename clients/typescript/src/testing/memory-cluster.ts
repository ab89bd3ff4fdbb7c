import { Client } from "../client.js";
import { resolveSettings, type ClientOptions } from "../settings.js";
import { TRANSPORT } from "../transport.js";
import { checkOptions, validName } from "../validate.js";
import { MemoryIssuer } from "./memory-issuer.js";
import { MemoryTransport } from "./memory-transport.js";

export interface MemoryClusterOptions {
  /** The issuer of its leases; by default "fencepost". */
  issuer?: string | undefined;
}

/** A cluster for tests. It opens no connection, and its leases and waits run in real time, also under fake timers. */
export class MemoryCluster {
  readonly #issuer: MemoryIssuer;

  constructor(options: MemoryClusterOptions = {}) {
    checkOptions(options, ["issuer"]);
    this.#issuer = new MemoryIssuer(validName("issuer", options.issuer ?? "fencepost"));
  }

  /** Returns a new client of this cluster. It ignores the environment, and the options for connections. */
  client(options: ClientOptions = {}): Client {
    const transport = new MemoryTransport(this.#issuer, resolveSettings(options, {}).timeoutMs);
    return new Client({ ...options, [TRANSPORT]: transport } as ClientOptions);
  }

  /** Gives `resource` to another holder until `revoke`, and returns its token. A current holder loses its lease. */
  occupy(resource: string, holder = "occupant"): bigint {
    return this.#issuer.occupy(validName("resource", resource), validName("holder", holder));
  }

  /** Ends the grant of `resource`, if there is one. Its holder has lost its lease when this returns. */
  revoke(resource: string): void {
    this.#issuer.revoke(validName("resource", resource));
  }
}
