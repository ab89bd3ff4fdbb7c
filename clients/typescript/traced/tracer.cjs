// Starts the tracer that $TRACER names. Load it with --import. No tracer sends its data out of the process.

const tracers = {
  opentelemetry() {
    const { context, propagation, trace } = require("@opentelemetry/api");
    const { AsyncLocalStorageContextManager } = require("@opentelemetry/context-async-hooks");
    const { CompositePropagator, W3CBaggagePropagator, W3CTraceContextPropagator } = require("@opentelemetry/core");
    const { GrpcInstrumentation } = require("@opentelemetry/instrumentation-grpc");
    const { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } = require("@opentelemetry/sdk-trace");
    const exporter = new InMemorySpanExporter();
    const propagators = [new W3CTraceContextPropagator(), new W3CBaggagePropagator()];
    context.setGlobalContextManager(new AsyncLocalStorageContextManager());
    propagation.setGlobalPropagator(new CompositePropagator({ propagators }));
    trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }));
    new GrpcInstrumentation();
    return {
      spans: () => exporter.getFinishedSpans().map(({ name }) => name),
      inRequest(value, work) {
        const baggage = propagation.createBaggage({ a: { value }, b: { value } });
        return trace
          .getTracer("test")
          .startActiveSpan("request", {}, propagation.setBaggage(context.active(), baggage), work);
      },
    };
  },

  // Sentry has no integration for gRPC, and its users add that of OpenTelemetry.
  sentry() {
    const Sentry = require("@sentry/node");
    const { GrpcInstrumentation } = require("@opentelemetry/instrumentation-grpc");
    const spans = [];
    Sentry.init({
      dsn: "http://key@sentry.invalid/1",
      transport: () => ({ send: async () => ({}), flush: async () => true }),
      tracesSampleRate: 1,
      enableOpenTelemetrySetup: true,
      integrations: [Sentry.nodeContextIntegration({ cloudResource: false })],
    }).on("spanStart", (span) => spans.push(JSON.stringify(Sentry.spanToJSON(span))));
    new GrpcInstrumentation();
    return { spans: () => spans, inRequest: (value, work) => Sentry.startSpan({ name: value + value }, work) };
  },

  datadog() {
    Object.assign(process.env, {
      DD_CRASHTRACKING_ENABLED: "false",
      DD_FEATURE_FLAGS_ENABLED: "false",
      DD_INSTRUMENTATION_TELEMETRY_ENABLED: "false",
      DD_REMOTE_CONFIGURATION_ENABLED: "false",
      DD_TRACE_STARTUP_LOGS: "false",
    });
    const spans = [];
    // This exporter would print the spans, and needs no agent.
    require("dd-trace/packages/dd-trace/src/exporters/log").prototype.export = (finished) =>
      spans.push(...finished.map(({ resource }) => resource));
    const tracer = require("dd-trace").init({ experimental: { exporter: "log" }, flushMinSpans: 1 });
    return {
      spans: () => spans,
      inRequest: (value, work) => tracer.trace("request", (span) => work(span.setBaggageItem("a", value + value))),
    };
  },
};

/** `spans()` describes the spans so far. `inRequest(value, work)` runs `work` in a trace whose baggage has `value` twice. */
module.exports = tracers[process.env.TRACER]();
