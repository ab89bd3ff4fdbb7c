// Starts the Chromium of this machine.

/** @import { Browser } from "playwright-core" */

import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";

import { chromium } from "playwright-core";

/**
 * Starts the browser in FENCEPOST_CHROMIUM, or else `chromium` on the search path.
 * @returns {Promise<Browser>}
 */
export function launch() {
  const candidates = (process.env.PATH ?? "").split(delimiter).map((directory) => join(directory, "chromium"));
  const executablePath = process.env.FENCEPOST_CHROMIUM ?? candidates.find((path) => existsSync(path));
  if (!executablePath) throw new Error("install chromium, or set FENCEPOST_CHROMIUM");
  return chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic"] });
}
