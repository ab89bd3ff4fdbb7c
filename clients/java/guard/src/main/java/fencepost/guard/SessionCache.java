package fencepost.guard;

import fencepost.guard.CollectionReload.Action;
import jakarta.persistence.EntityNotFoundException;
import java.sql.Connection;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.hibernate.LockMode;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.CollectionEntry;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.PersistenceContext;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.spi.Status;
import org.hibernate.persister.collection.CollectionPersister;
import org.hibernate.persister.entity.EntityPersister;

/**
 * Reloads the entities that have changed in the database since a session read them. Clearing the
 * session would be cheaper, but later changes to them would be lost silently.
 *
 * <p>A refresh needs a flush, cascades, and replaces objects that the caller may hold. So a second
 * session on the same connection reads copies, and only the entities that differ are refreshed.
 * {@link CollectionReload} keeps the filter with which a collection was loaded.
 *
 * <p>This needs Hibernate's SPI: {@code Session.isDirty} also counts new entities, and in Hibernate
 * 6 it cascades.
 *
 * @param firstMark whether the transaction had no mark yet that could protect unsaved changes
 */
record SessionCache(SessionImplementor session, boolean firstMark) {
  /**
   * What the comparison with the database has found.
   *
   * @param outdated the entities that need a refresh
   * @param gone those of them whose row is deleted, or hidden by a filter
   */
  private record Findings(
      List<Object> outdated,
      List<Object> gone,
      List<CollectionReload> collections,
      Map<Object, HiddenAssociations> hidden) {
    Findings() {
      this(new ArrayList<>(), new ArrayList<>(), new ArrayList<>(), new IdentityHashMap<>());
    }
  }

  void reload(ReplacedValues replaced) {
    if (context().getNumberOfManagedEntities() == 0) {
      return;
    }
    Findings found = session.doReturningWork(this::compare);
    List<Object> outdated = found.outdated();
    List<CollectionReload> collections = found.collections();
    if (outdated.isEmpty() && collections.stream().allMatch(CollectionReload::changesNothing)) {
      return;
    }
    // A refresh would discard pending changes, so they are flushed. But Hibernate takes a value
    // without equals for changed, and would write its outdated row back.
    List<Object> skipped = outdated.stream().filter(this::onlySeemsChanged).toList();
    // In Hibernate 7, setReadOnly would also skip the entity's collections.
    skipped.forEach(entity -> context().getEntry(entity).setStatus(Status.READ_ONLY));
    session.flush();
    skipped.stream()
        .filter(session::contains)
        .forEach(entity -> session.setReadOnly(entity, false));
    found.gone().stream().filter(session::contains).findFirst().ifPresent(this::throwNotFound);
    collections.removeIf(reload -> !isInUse(reload.collection()));
    replaced.watch(
        session,
        () -> {
          outdated.stream().filter(session::contains).forEach(session::refresh);
          collections.forEach(reload -> reload.finish(session));
          found.hidden().forEach((entity, associations) -> associations.hideIn(session, entity));
        });
  }

  /** A refresh would throw the same, but also let the owner's commit roll back without an error. */
  private void throwNotFound(Object entity) {
    EntityEntry entry = context().getEntry(entity);
    throw new EntityNotFoundException(
        "the session has read %s with the id %s before the mark, and its row is gone"
            .formatted(entry.getEntityName(), entry.getId()));
  }

  /** The flush may have deleted a collection or its owner. */
  private boolean isInUse(PersistentCollection<?> collection) {
    return context().containsCollection(collection)
        && !collection.isUnreferenced()
        && session.contains(collection.getOwner());
  }

  private Findings compare(Connection connection) {
    var found = new Findings();
    try (var copies = new SessionCopies(session, connection)) {
      // Collections come first, because one query reads all their entities.
      Set<Object> owners = Collections.newSetFromMap(new IdentityHashMap<>());
      context()
          .forEachCollectionEntry(
              (collection, entry) -> {
                if (entry.getLoadedPersister() != null
                    && checkCollection(copies, collection, entry, found.collections())) {
                  owners.add(collection.getOwner());
                }
              },
              true);
      Arrays.stream(context().reentrantSafeEntityEntries())
          .filter(cached -> cached.getValue().isExistsInDatabase())
          .map(Map.Entry::getKey)
          .filter(entity -> checkEntity(copies, entity, found) || owners.contains(entity))
          .forEach(found.outdated()::add);
      return found;
    }
  }

  /** Returns whether the entity's row has changed, and refuses unsaved changes that are unsafe. */
  private boolean checkEntity(SessionCopies copies, Object entity, Findings found) {
    EntityEntry entry = context().getEntry(entity);
    EnabledFilters filters = copies.currentFilters();
    Object copy = copies.entity(entity, filters);
    if (copy == null) {
      found.gone().add(entity);
    }
    var associations = HiddenAssociations.of(entity, entry.getPersister(), copy, copies);
    if (!associations.properties().isEmpty()) {
      associations.hideIn(copies.session(filters), copy);
      found.hidden().put(entity, associations);
    }
    boolean outdated =
        copy == null
            || !loadedState(session, entity).equals(loadedState(copies.session(filters), copy));
    // The transaction has locked the rows that it has written, so no other holder has changed them.
    if ((firstMark || outdated)
        && entry.getLockMode() != LockMode.WRITE
        && isChanged(entity, copy)) {
      throw unsavedChanges(entry.getPersister().getEntityName());
    }
    return outdated;
  }

  /** Returns whether the collection's owner needs a refresh, and refuses unsafe changes. */
  private boolean checkCollection(
      SessionCopies copies,
      PersistentCollection<?> collection,
      CollectionEntry entry,
      List<CollectionReload> collections) {
    CollectionPersister persister = entry.getLoadedPersister();
    boolean changed = collection.isDirty();
    boolean outdated;
    boolean needsRefresh;
    if (collection.wasInitialized()) {
      Object current = MappedValue.elements(persister, collection.getSnapshot(persister));
      Object loaded =
          entry.getSnapshot() == null
              ? current
              : MappedValue.elements(persister, entry.getSnapshot());
      var reload = CollectionReload.of(collection, persister, loaded, copies);
      collections.add(reload);
      outdated = reload.action() != Action.KEEP;
      needsRefresh = reload.action() == Action.REFRESH;
      // A flush would write outdated elements back even if they only lack equals.
      changed |=
          (outdated || !current.equals(loaded))
              && persister.isMutable()
              && !collection.equalsSnapshot(persister);
    } else {
      if (CollectionOrigin.isWithheld(collection)) {
        collections.add(new CollectionReload(collection, null, Action.WITHHOLD));
      }
      outdated = persister.hasCache(); // A refresh evicts it.
      needsRefresh = outdated;
      if (!changed) {
        collection.postAction(); // Forgets the result of Hibernate.size.
      }
    }
    if ((firstMark || outdated) && changed) {
      throw unsavedChanges(persister.getRole());
    }
    return needsRefresh;
  }

  private static List<MappedValue> loadedState(SessionImplementor owner, Object entity) {
    EntityEntry entry = owner.getPersistenceContextInternal().getEntry(entity);
    EntityPersister persister = entry.getPersister();
    // Hibernate keeps no state for a read-only entity.
    Object[] state =
        entry.getLoadedState() == null ? persister.getValues(entity) : entry.getLoadedState();
    return MappedValue.all(persister.getPropertyTypes(), state, owner.getFactory());
  }

  private boolean onlySeemsChanged(Object entity) {
    EntityEntry entry = context().getEntry(entity);
    return entry.getLockMode() != LockMode.WRITE
        && isDirty(entity, entry)
        && !isChanged(entity, null);
  }

  private boolean isDirty(Object entity, EntityEntry entry) {
    EntityPersister persister = entry.getPersister();
    return entry.getStatus() == Status.MANAGED
        && entry.requiresDirtyCheck(entity)
        && persister.findDirty(persister.getValues(entity), entry.getLoadedState(), entity, session)
            != null;
  }

  /**
   * Returns whether a flush would store other values. Hibernate cannot copy some mutable values, so
   * they are compared with those of the entity's copy, unless that is null.
   */
  private boolean isChanged(Object entity, Object copy) {
    EntityEntry entry = context().getEntry(entity);
    if (!isDirty(entity, entry)) {
      return entry.getStatus() == Status.DELETED;
    }
    EntityPersister persister = entry.getPersister();
    Object[] values = persister.getValues(entity);
    List<MappedValue> loaded = loadedState(session, entity);
    for (int i = 0; i < values.length; i++) {
      MappedValue old = loaded.get(i);
      boolean shared = copy != null && old.sharesMutablePart(values[i]);
      if (!old.matches(shared ? persister.getValue(copy, i) : values[i])) {
        return true;
      }
    }
    return false;
  }

  private PersistenceContext context() {
    return session.getPersistenceContextInternal();
  }

  private static TransactionMisuseException unsavedChanges(String name) {
    return new TransactionMisuseException(
        "the session has unsaved changes to "
            + name
            + ", which it read before the mark: raise the mark first, or flush changes that do not"
            + " depend on this lock");
  }
}
