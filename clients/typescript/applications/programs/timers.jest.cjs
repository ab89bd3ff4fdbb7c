const { afterEach, jest: mocks, test } = require("@jest/globals");

afterEach(() => void mocks.useRealTimers());

for (const order of ["before", "after"]) {
  for (const fakesNextTick of [true, false]) {
    test(`fake timers ${order} the import, with nextTick: ${fakesNextTick}`, () => {
      const install = () => mocks.useFakeTimers({ doNotFake: fakesNextTick ? [] : ["nextTick"] });
      mocks.resetModules();
      if (order === "before") install();
      const library = { ...require("fencepost"), ...require("fencepost/testing") };
      if (order === "after") install();
      return require("./fake-timers.cjs")({ ...library, advance: mocks.advanceTimersByTime, fakesNextTick });
    });
  }
}
