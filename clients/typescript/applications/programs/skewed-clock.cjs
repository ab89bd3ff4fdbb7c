// Sets the clock of a program back by SKEW_MS.

const now = Date.now;
globalThis.Date = class extends Date {
  constructor(...args) {
    super(...(args.length > 0 ? args : [Date.now()]));
  }

  static now() {
    return now() - Number(process.env.SKEW_MS);
  }
};
