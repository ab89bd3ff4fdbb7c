// Lets the package load in an ESM bundle of esbuild. Each entry point that needs Node's modules imports this first.
//
// This package and grpc-js are CommonJS. In an ESM bundle, esbuild leaves their imports of Node's modules to a global
// `require`, which does not exist there. This module provides one, until the entry point has loaded.

const globals = globalThis as { require?: unknown };
let isProvided = false;

try {
  // eslint-disable-next-line @typescript-eslint/no-require-imports -- an import could not be caught
  require("node:os");
} catch {
  isProvided = !globals.require;
  if (isProvided) globals.require = (name: string) => process.getBuiltinModule(name);
  // An entry point that fails to load does not reach its own call.
  void Promise.resolve().then(endLoading);
}

export function endLoading(): void {
  if (isProvided) delete globals.require;
  isProvided = false;
}
