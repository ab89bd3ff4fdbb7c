/** Emits a process warning. */
export function warn(message: string): void {
  try {
    process.emitWarning(message, "FencepostWarning");
  } catch {
    // Loggers replace this function. Their failure must not end a wait or a cleanup.
  }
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
