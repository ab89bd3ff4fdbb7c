const LIMITED_INTERVAL_SECONDS = 60;

/** Emits a process warning. */
export function warn(message: string, ...causes: unknown[]): void {
  try {
    process.emitWarning([message, ...causes.map(String)].join(": "), "FencepostWarning");
  } catch {
    // Loggers replace this function. Their failure must not end a wait or a cleanup.
  }
}

/** Returns a function that emits a warning at most once a minute. */
export function limitedWarning(message: string): (...causes: unknown[]) => void {
  let warnedAt = -Infinity;
  return (...causes) => {
    if (process.uptime() - warnedAt < LIMITED_INTERVAL_SECONDS) return;
    warnedAt = process.uptime();
    warn(message, ...causes);
  };
}

const exitActions = new Set<() => void>();
const runExitActions = () => exitActions.forEach((action) => action());

/** Runs `action` when the process has no more work. Returns the function that cancels this. */
export function beforeExit(action: () => void): () => void {
  // Node warns of more than ten listeners.
  if (exitActions.size === 0) process.on("beforeExit", runExitActions);
  exitActions.add(action);
  return () => {
    if (exitActions.delete(action) && exitActions.size === 0) process.off("beforeExit", runExitActions);
  };
}
