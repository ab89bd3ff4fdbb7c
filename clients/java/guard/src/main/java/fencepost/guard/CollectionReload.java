package fencepost.guard;

import static org.hibernate.bytecode.enhance.spi.LazyPropertyInitializer.UNFETCHED_PROPERTY;

import java.util.Map;
import org.hibernate.Hibernate;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.CollectionEntry;
import org.hibernate.engine.spi.CollectionKey;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.PersistenceContext;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.persister.collection.CollectionPersister;
import org.hibernate.type.CollectionType;
import org.hibernate.type.ComponentType;
import org.hibernate.type.Type;

/**
 * What a mark does to one loaded or withheld collection. A refresh of its owner would load all
 * members that pass the session's current filters, although the program may have selected others.
 *
 * @param origin null if the collection is already withheld
 */
record CollectionReload(
    PersistentCollection<?> collection, CollectionOrigin origin, Action action) {
  enum Action {
    /** The database has the same members. The collection stays, also if its owner is refreshed. */
    KEEP,

    /**
     * The members have changed, and a refresh of the owner selects those that the program means.
     */
    REFRESH,

    /**
     * The guard cannot tell new members from those that the program has left out. The owner gets an
     * unloaded collection, and its first use fails.
     */
    WITHHOLD
  }

  /** Compares the {@link MappedValue#elements} that the session has loaded with the database. */
  static CollectionReload of(
      PersistentCollection<?> collection,
      CollectionPersister persister,
      Object loaded,
      SessionCopies copies) {
    EnabledFilters current = copies.currentFilters();
    var origin = CollectionOrigin.of(collection, persister, current);
    // A query that fills the collection of a loaded entity causes no event, so it may have had
    // them.
    if (origin == CollectionOrigin.UNKNOWN
        && isSame(persister, loaded, copies.elements(collection, current))) {
      return new CollectionReload(collection, origin, Action.KEEP);
    }
    Object stored = copies.elements(collection, origin.filters());
    if (isSame(persister, loaded, stored)) {
      return new CollectionReload(collection, origin, Action.KEEP);
    }
    // Without an owner, the refresh fails.
    if (stored == null
        || (origin.isComplete() || !hasGained(loaded, stored))
            && isSame(persister, stored, copies.elements(collection, current))) {
      return new CollectionReload(collection, origin, Action.REFRESH);
    }
    if (persister.isArray()) {
      throw filterUnknown(persister); // No code runs when the program reads an array.
    }
    return new CollectionReload(collection, origin, Action.WITHHOLD);
  }

  /** Unless the mapping has an order, that of the program's query stays. */
  private static boolean isSame(CollectionPersister persister, Object loaded, Object stored) {
    boolean isOrdered =
        persister.hasIndex() || persister.hasOrdering() || persister.hasManyToManyOrdering();
    return isOrdered || stored == null
        ? loaded.equals(stored)
        : MappedValue.counted(loaded).equals(MappedValue.counted(stored));
  }

  private static boolean hasGained(Object loaded, Object stored) {
    Map<?, Long> known = MappedValue.counted(loaded);
    return MappedValue.counted(stored).entrySet().stream()
        .anyMatch(member -> member.getValue() > known.getOrDefault(member.getKey(), 0L));
  }

  static TransactionMisuseException filterUnknown(CollectionPersister persister) {
    return new TransactionMisuseException(
        persister.getRole()
            + " was loaded before the mark, by a query's fetch or with other filters, and the"
            + " database has different members. The guard cannot repeat that load: run the query"
            + " after the mark, or refresh the entity there to get all members");
  }

  /** Returns whether {@link #finish} is needed only if an entity is refreshed. */
  boolean changesNothing() {
    return action == Action.KEEP || origin == null;
  }

  /** Runs after the refreshes, which may have cascaded to any owner. */
  void finish(SessionImplementor session) {
    var key = new CollectionKey(persisterOf(session, collection), collection.getKey());
    PersistentCollection<?> current = session.getPersistenceContextInternal().getCollection(key);
    switch (action) {
      case KEEP -> {
        if (current != collection) {
          install(session, collection, collection.getOwner(), key);
        }
      }
      case REFRESH -> {
        // By its first use, the filters may have changed, or the database may have more members.
        if (current != null) {
          Hibernate.initialize(current);
          origin.assignTo(current);
        }
      }
      default -> {
        if (!CollectionOrigin.isWithheld(current)) {
          withhold(session, collection);
        }
      }
    }
  }

  /** Gives the owner an unloaded collection, which {@link LoadListeners} refuses to load. */
  static void withhold(SessionImplementor session, PersistentCollection<?> old) {
    CollectionPersister persister = persisterOf(session, old);
    var key = new CollectionKey(persister, old.getKey());
    var withheld =
        persister.getCollectionSemantics().instantiateWrapper(old.getKey(), persister, session);
    CollectionOrigin.WITHHELD.assignTo(withheld);
    install(session, withheld, old.getOwner(), key);
    if (!persister.isLazy()) {
      LoadListeners.keepWithheld(session, key);
    }
  }

  /** Replaces the collection with this key, in the session and in its owner. */
  private static void install(
      SessionImplementor session,
      PersistentCollection<?> collection,
      Object owner,
      CollectionKey key) {
    PersistenceContext context = session.getPersistenceContextInternal();
    var persister =
        session.getFactory().getMappingMetamodel().getCollectionDescriptor(key.getRole());
    evict(session, key);
    collection.setOwner(owner);
    collection.setCurrentSession(session);
    if (collection.wasInitialized()) {
      context.addInitializedCollection(persister, collection, key.getKey());
    } else {
      context.addUninitializedCollection(persister, collection, key.getKey());
      context
          .getBatchFetchQueue()
          .removeBatchLoadableCollection(context.getCollectionEntry(collection));
    }
    if (persister.isArray()) {
      context.addCollectionHolder(collection);
    }
    EntityEntry entry = context.getEntry(owner);
    Type[] types = entry.getPersister().getPropertyTypes();
    Object[] values = entry.getPersister().getValues(owner);
    int index = replace(session, types, values, collection);
    if (index >= 0) {
      entry.getPersister().setValue(owner, index, values[index]);
    }
    if (entry.getLoadedState() != null) {
      replace(session, types, entry.getLoadedState(), collection);
    }
  }

  private static void evict(SessionImplementor session, CollectionKey key) {
    PersistenceContext context = session.getPersistenceContextInternal();
    PersistentCollection<?> collection = context.getCollection(key);
    if (collection != null) {
      CollectionEntry entry = context.removeCollectionEntry(collection);
      context.getBatchFetchQueue().removeBatchLoadableCollection(entry);
      context.removeCollectionByKey(key);
      context.removeCollectionHolder(collection.getValue());
      collection.unsetSession(session);
    }
  }

  /** Returns the index of the value that now is or embeds the collection, or -1. */
  private static int replace(
      SessionImplementor session,
      Type[] types,
      Object[] values,
      PersistentCollection<?> collection) {
    for (int i = 0; i < types.length; i++) {
      if (types[i] instanceof CollectionType type && type.getRole().equals(collection.getRole())) {
        values[i] = collection.getValue();
        return i;
      }
      if (types[i] instanceof ComponentType component
          && values[i] != null
          && values[i] != UNFETCHED_PROPERTY) {
        Object[] parts = component.getPropertyValues(values[i]);
        if (replace(session, component.getSubtypes(), parts, collection) >= 0) {
          values[i] = component.replacePropertyValues(values[i], parts, session);
          return i;
        }
      }
    }
    return -1;
  }

  static CollectionPersister persisterOf(
      SessionImplementor session, PersistentCollection<?> collection) {
    return session.getFactory().getMappingMetamodel().getCollectionDescriptor(collection.getRole());
  }
}
