package fencepost.guard;

import static org.hibernate.bytecode.enhance.spi.LazyPropertyInitializer.UNFETCHED_PROPERTY;

import java.util.ArrayList;
import java.util.List;
import java.util.function.BooleanSupplier;
import org.hibernate.engine.spi.PersistenceContext;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.persister.collection.CollectionPersister;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.type.Type;

/**
 * The collections and other mutable values that a refresh has taken from their entities. The caller
 * may still change them, also in a later transaction, and Hibernate would ignore that.
 */
final class ReplacedValues {
  /** Limits the memory of a long session, and keeps the check of a flush within milliseconds. */
  private static final int KEPT_MAX = 10_000;

  private record Watched(String name, BooleanSupplier irrelevant, BooleanSupplier changed) {}

  private final List<Watched> watched = new ArrayList<>();

  /** Runs refreshes, which may cascade to any entity, and watches what they replace. */
  void watch(SessionImplementor session, Runnable refreshes) {
    PersistenceContext context = session.getPersistenceContextInternal();
    for (var cached : context.reentrantSafeEntityEntries()) {
      if (cached.getValue().isModifiableEntity()) {
        watchAttributes(context, cached.getKey(), cached.getValue().getPersister());
      }
    }
    context.forEachCollectionEntry(
        (old, entry) -> {
          CollectionPersister persister = entry.getLoadedPersister();
          // Hibernate refuses any use of a replaced collection that was not loaded.
          if (persister != null && old.wasInitialized()) {
            Object before = MappedValue.elements(persister, old.getSnapshot(persister));
            watched.add(
                new Watched(
                    persister.getRole(),
                    () -> !context.isEntryFor(old.getOwner()) || context.containsCollection(old),
                    () ->
                        old.isDirty()
                            || !before.equals(
                                MappedValue.elements(persister, old.getSnapshot(persister)))));
          }
        },
        false);
    refreshes.run();
    watched.removeIf(value -> value.irrelevant().getAsBoolean());
  }

  private void watchAttributes(
      PersistenceContext context, Object entity, EntityPersister persister) {
    Object[] values = persister.getValues(entity);
    for (int i = 0; i < values.length; i++) {
      int index = i;
      Type type = persister.getPropertyTypes()[i];
      Object value = values[i];
      if (value == null
          || value == UNFETCHED_PROPERTY
          || !(type.isMutable() || type.isComponentType())) {
        continue;
      }
      var old = new MappedValue(type, value, persister.getFactory());
      // The caller may give the old value, or a copy of the changed one, back to the entity.
      BooleanSupplier assigned =
          () -> {
            Object current = persister.getValue(entity, index);
            Object[] loaded = context.getEntry(entity).getLoadedState();
            return current == value
                || loaded != null && old.matches(current) && !old.matches(loaded[index]);
          };
      watched.add(
          new Watched(
              persister.getEntityName() + "." + persister.getPropertyNames()[i],
              () -> !context.isEntryFor(entity) || assigned.getAsBoolean(),
              old.watch()));
    }
  }

  /** Throws if a flush would miss a change. */
  void check() {
    watched.removeIf(value -> value.irrelevant().getAsBoolean());
    for (Watched value : watched) {
      if (value.changed().getAsBoolean()) {
        throw new TransactionMisuseException(
            "a changed value of "
                + value.name()
                + " was read before the mark, so Hibernate would not save it: get it from its"
                + " entity after the call");
      }
    }
  }

  /** Forgets the oldest values, between transactions. */
  void trim() {
    watched.subList(0, Math.max(0, watched.size() - KEPT_MAX)).clear();
  }
}
