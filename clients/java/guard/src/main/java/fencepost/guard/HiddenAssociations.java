package fencepost.guard;

import java.util.List;
import java.util.stream.IntStream;
import org.hibernate.Hibernate;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.type.EntityType;

/**
 * The associations to a single entity that were null when their owner was loaded, while a filter
 * with {@code applyToLoadByKey} could hide their target. They stay null as long as it would.
 *
 * @param properties their positions in the owner's state
 */
record HiddenAssociations(EnabledFilters filters, List<Integer> properties) {
  private static final HiddenAssociations NONE =
      new HiddenAssociations(EnabledFilters.NONE, List.of());
  private static final WeakIdentityMap<HiddenAssociations> ALL = new WeakIdentityMap<>();

  /** Remembers those of an entity that was just loaded or refreshed. */
  static void remember(SessionImplementor session, EntityPersister persister, Object entity) {
    var influencers = session.getLoadQueryInfluencers();
    List<Integer> properties =
        IntStream.range(0, persister.getPropertyTypes().length)
            .filter(i ->
                persister.getPropertyTypes()[i] instanceof EntityType type
                    && persister.getValue(entity, i) == null
                    && type.getAssociatedEntityPersister(session.getFactory())
                        .isAffectedByEnabledFilters(influencers, true))
            .boxed()
            .toList();
    if (!properties.isEmpty()) {
      ALL.put(entity, new HiddenAssociations(EnabledFilters.of(session), properties));
    }
  }

  /** A refresh loads the entity again, with the filters of that moment. */
  static void forget(Object entity) {
    if (Hibernate.isInitialized(entity) && ALL.get(Hibernate.unproxy(entity)) != null) {
      ALL.put(Hibernate.unproxy(entity), NONE);
    }
  }

  /** Returns those whose present target the filters would hide, given a copy of the entity. */
  static HiddenAssociations of(
      Object entity, EntityPersister persister, Object copy, SessionCopies copies) {
    HiddenAssociations known = ALL.get(entity);
    if (known == null || copy == null) {
      return NONE;
    }
    List<Integer> properties =
        known.properties.stream()
            .filter(i -> persister.getValue(entity, i) == null)
            .filter(i -> {
              Object target = persister.getValue(copy, i);
              var type = (EntityType) persister.getPropertyTypes()[i];
              return target == null
                  || !copies.isVisible(
                      type.getAssociatedEntityPersister(persister.getFactory()),
                      target,
                      known.filters);
            })
            .toList();
    return new HiddenAssociations(known.filters, properties);
  }

  /** Sets them to null in an entity of the session, as if they had been loaded so. */
  void hideIn(SessionImplementor session, Object entity) {
    EntityEntry entry = session.getPersistenceContextInternal().getEntry(entity);
    if (entry == null) {
      return;
    }
    for (int property : properties) {
      entry.getPersister().setValue(entity, property, null);
      if (entry.getLoadedState() != null) {
        entry.getLoadedState()[property] = null;
      }
    }
    ALL.put(entity, this);
  }
}
