package fencepost.guard;

import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.persister.collection.CollectionPersister;

/**
 * What is known about the load of a collection. A query that fetches a collection may select only
 * some members, and Hibernate keeps no trace of that. So a collection counts as complete only if
 * {@link LoadListeners} has seen Hibernate load it by its key.
 */
final class CollectionOrigin {
  /** A query has fetched the collection, and no enabled filter was seen. */
  static final CollectionOrigin UNKNOWN = new CollectionOrigin(EnabledFilters.NONE);

  /** Marks the unloaded collection that {@link CollectionReload#withhold} has put in place. */
  static final CollectionOrigin WITHHELD = new CollectionOrigin(EnabledFilters.NONE);

  private static final WeakIdentityMap<CollectionOrigin> ALL = new WeakIdentityMap<>();

  private EnabledFilters filters;
  private boolean isResolved;
  private boolean isComplete;

  CollectionOrigin(EnabledFilters filters) {
    this.filters = filters;
  }

  /** Returns the origin of a loaded collection. */
  static CollectionOrigin of(
      PersistentCollection<?> collection, CollectionPersister persister, EnabledFilters current) {
    CollectionOrigin recorded = ALL.get(collection);
    if (recorded != null && recorded != WITHHELD) {
      return recorded;
    }
    // The application has created it. An array is always directly accessible.
    if (collection.isDirectlyAccessible() && !persister.isArray()) {
      var created = new CollectionOrigin(current);
      created.setComplete();
      return created;
    }
    return UNKNOWN;
  }

  /** It stays true if the collection is then loaded, as by a query that fetches it again. */
  static boolean wasWithheld(PersistentCollection<?> collection) {
    return ALL.get(collection) == WITHHELD;
  }

  static boolean isWithheld(PersistentCollection<?> collection) {
    return collection != null && !collection.wasInitialized() && wasWithheld(collection);
  }

  void assignTo(PersistentCollection<?> collection) {
    ALL.put(collection, this);
  }

  /** Only a collection that a filter affects needs the arguments of resolvers. */
  void assignToLoaded(SessionImplementor session, PersistentCollection<?> collection) {
    if (!isResolved
        && session.getLoadQueryInfluencers().hasEnabledFilters()
        && CollectionReload.persisterOf(session, collection).isAffectedByEnabledFilters(session)) {
      isResolved = true;
      filters = EnabledFilters.of(session);
    }
    assignTo(collection);
  }

  EnabledFilters filters() {
    return filters;
  }

  /** Returns whether the load has selected all members that pass its {@link #filters}. */
  boolean isComplete() {
    return isComplete;
  }

  void setComplete() {
    isComplete = true;
  }
}
