package fencepost.guard;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.hibernate.LockMode;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.PersistenceContext;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.spi.Status;
import org.hibernate.persister.collection.CollectionPersister;
import org.hibernate.persister.entity.EntityPersister;

/**
 * Reloads the entities that a session has read before a mark, which another holder may have changed
 * since. Clearing the session would be cheaper, but later changes to them would be lost silently.
 *
 * <p>This needs Hibernate's SPI: {@code Session.isDirty} also counts new entities, and in Hibernate
 * 6 it cascades.
 */
final class SessionCache {
  private SessionCache() {}

  /** Returns the collections that the reload has replaced. Hibernate ignores changes to them. */
  static List<PersistentCollection<?>> reload(SessionImplementor session) {
    PersistenceContext context = session.getPersistenceContextInternal();
    var loaded = new ArrayList<Object>();
    for (Map.Entry<Object, EntityEntry> cached : context.reentrantSafeEntityEntries()) {
      EntityEntry entry = cached.getValue();
      if (!entry.isExistsInDatabase()) {
        continue;
      }
      // The transaction has locked the rows that it has written, so those cannot be outdated.
      if (entry.getLockMode() != LockMode.WRITE && isChanged(session, cached.getKey(), entry)) {
        throw unsavedChanges(entry.getPersister().getEntityName());
      }
      loaded.add(cached.getKey());
    }
    var collections = new ArrayList<PersistentCollection<?>>();
    context.forEachCollectionEntry(
        (collection, entry) -> {
          CollectionPersister persister = entry.getLoadedPersister();
          if (persister != null && isChanged(collection, persister)) {
            throw unsavedChanges(persister.getRole());
          }
          collections.add(collection);
        },
        false);
    if (loaded.isEmpty()) {
      return List.of();
    }
    // A refresh would discard the pending changes that were allowed above.
    session.flush();
    for (Object entity : loaded) {
      if (session.contains(entity)) {
        session.refresh(entity);
      }
    }
    collections.removeIf(collection -> context.getCollectionEntry(collection) != null);
    return collections;
  }

  private static boolean isChanged(SessionImplementor session, Object entity, EntityEntry entry) {
    if (entry.getStatus() != Status.MANAGED) {
      return entry.getStatus() == Status.DELETED;
    }
    EntityPersister persister = entry.getPersister();
    return entry.requiresDirtyCheck(entity)
        && persister.findDirty(persister.getValues(entity), entry.getLoadedState(), entity, session)
            != null;
  }

  private static boolean isChanged(
      PersistentCollection<?> collection, CollectionPersister persister) {
    return collection.isDirty()
        || collection.wasInitialized()
            && persister.isMutable()
            && !collection.equalsSnapshot(persister);
  }

  private static TransactionMisuseException unsavedChanges(String name) {
    return new TransactionMisuseException(
        "the session has unsaved changes to "
            + name
            + ", which it read before the mark: raise the mark first, or flush changes that do not"
            + " depend on this lock");
  }
}
