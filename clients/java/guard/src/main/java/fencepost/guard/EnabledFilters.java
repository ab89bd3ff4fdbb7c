package fencepost.guard;

import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import org.hibernate.Filter;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.internal.FilterImpl;

/** The arguments of each {@code @Filter} that was enabled in a session at one moment. */
record EnabledFilters(Map<String, Map<String, Object>> arguments) {
  static final EnabledFilters NONE = new EnabledFilters(Map.of());

  /** A resolver may load entities, whose listeners must not call it again. */
  private static final ScopedValue<Boolean> RESOLVING = ScopedValue.newInstance();

  /** Also asks the filters' resolvers. They are the application's code, and may run queries. */
  static EnabledFilters of(SessionImplementor session) {
    return read(session, !RESOLVING.isBound());
  }

  static EnabledFilters withoutResolvers(SessionImplementor session) {
    return read(session, false);
  }

  private static EnabledFilters read(SessionImplementor session, boolean resolves) {
    if (!session.getLoadQueryInfluencers().hasEnabledFilters()) {
      return NONE;
    }
    var arguments = new HashMap<String, Map<String, Object>>();
    for (String name : session.getLoadQueryInfluencers().getEnabledFilterNames()) {
      arguments.put(name, argumentsOf((FilterImpl) session.getEnabledFilter(name), resolves));
    }
    return new EnabledFilters(arguments);
  }

  private static Map<String, Object> argumentsOf(FilterImpl filter, boolean resolves) {
    var arguments = new HashMap<String, Object>(filter.getParameters());
    for (String name : filter.getFilterDefinition().getParameterNames()) {
      if (arguments.get(name) instanceof Collection<?> values) {
        arguments.put(name, new ArrayList<>(values));
      } else if (resolves && !arguments.containsKey(name)) {
        arguments.computeIfAbsent(name, absent -> resolve(filter, name));
      }
    }
    return arguments;
  }

  /** Returns null on failure: Hibernate asks a resolver only for the queries that need it. */
  private static Object resolve(FilterImpl filter, String name) {
    try {
      Supplier<?> resolver = filter.getFilterDefinition().getParameterResolver(name);
      return resolver == null ? null : ScopedValue.where(RESOLVING, true).call(resolver::get);
    } catch (RuntimeException e) {
      return null;
    }
  }

  /** Replaces the filters of the session. */
  void enableIn(SessionImplementor session) {
    List.copyOf(session.getLoadQueryInfluencers().getEnabledFilterNames())
        .forEach(session::disableFilter);
    for (var enabled : arguments.entrySet()) {
      Filter filter = session.enableFilter(enabled.getKey());
      for (var argument : enabled.getValue().entrySet()) {
        if (argument.getValue() instanceof Collection<?> values) {
          filter.setParameterList(argument.getKey(), values);
        } else {
          filter.setParameter(argument.getKey(), argument.getValue());
        }
      }
    }
  }
}
