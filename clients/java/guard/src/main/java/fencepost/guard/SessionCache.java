package fencepost.guard;

import java.sql.Connection;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.hibernate.CacheMode;
import org.hibernate.Filter;
import org.hibernate.Hibernate;
import org.hibernate.LockMode;
import org.hibernate.SessionFactory;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.CollectionEntry;
import org.hibernate.engine.spi.CollectionKey;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.PersistenceContext;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.spi.Status;
import org.hibernate.internal.FilterImpl;
import org.hibernate.persister.collection.CollectionPersister;
import org.hibernate.persister.entity.EntityPersister;

/**
 * Reloads the entities that have changed in the database since a session read them. Clearing the
 * session would be cheaper, but later changes to them would be lost silently.
 *
 * <p>A refresh needs a flush, cascades, and replaces objects that the caller may hold. So a second
 * session on the same connection reads copies, and only the entities that differ are refreshed.
 *
 * <p>This needs Hibernate's SPI: {@code Session.isDirty} also counts new entities, and in Hibernate
 * 6 it cascades.
 *
 * @param firstMark whether the transaction had no mark yet that could protect unsaved changes
 */
record SessionCache(SessionImplementor session, boolean firstMark) {
  void reload(ReplacedValues replaced) {
    if (context().getNumberOfManagedEntities() == 0) {
      return;
    }
    List<Object> outdated = session.doReturningWork(this::findOutdated);
    if (outdated.isEmpty()) {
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
    replaced.watch(
        session, () -> outdated.stream().filter(session::contains).forEach(session::refresh));
  }

  private List<Object> findOutdated(Connection connection) {
    try (SessionImplementor copies = openCopies(connection)) {
      // Collections come first, because one query reads all their entities.
      Set<Object> owners = Collections.newSetFromMap(new IdentityHashMap<>());
      context()
          .forEachCollectionEntry(
              (collection, entry) -> {
                if (entry.getLoadedPersister() != null
                    && checkCollection(copies, collection, entry)) {
                  owners.add(collection.getOwner());
                }
              },
              true);
      return Arrays.stream(context().reentrantSafeEntityEntries())
          .filter(cached -> cached.getValue().isExistsInDatabase())
          .map(Map.Entry::getKey)
          .filter(entity -> checkEntity(copies, entity) || owners.contains(entity))
          .toList();
    }
  }

  /** Opens a session that sees the same rows, and uses no cache. */
  private SessionImplementor openCopies(Connection connection) {
    SessionImplementor copies =
        ((SessionFactory) session.getFactory())
            .withOptions()
            .connection(connection)
            .autoJoinTransactions(false)
            .tenantIdentifier(session.getTenantIdentifierValue())
            .statementInspector(session.getJdbcSessionContext().getStatementInspector())
            .openSession()
            .unwrap(SessionImplementor.class);
    copies.setCacheMode(CacheMode.IGNORE);
    List.copyOf(copies.getLoadQueryInfluencers().getEnabledFilterNames())
        .forEach(copies::disableFilter);
    for (String name : session.getLoadQueryInfluencers().getEnabledFilterNames()) {
      Filter filter = copies.enableFilter(name);
      for (var parameter :
          ((FilterImpl) session.getEnabledFilter(name)).getParameters().entrySet()) {
        if (parameter.getValue() instanceof Collection<?> values) {
          filter.setParameterList(parameter.getKey(), values);
        } else {
          filter.setParameter(parameter.getKey(), parameter.getValue());
        }
      }
    }
    return copies;
  }

  /** Returns whether the entity's row has changed, and refuses unsaved changes that are unsafe. */
  private boolean checkEntity(SessionImplementor copies, Object entity) {
    EntityEntry entry = context().getEntry(entity);
    Object copy = read(copies, entry);
    boolean outdated =
        copy == null || !loadedState(session, entity).equals(loadedState(copies, copy));
    // The transaction has locked the rows that it has written, so no other holder has changed them.
    if ((firstMark || outdated)
        && entry.getLockMode() != LockMode.WRITE
        && isChanged(entity, copy)) {
      throw unsavedChanges(entry.getPersister().getEntityName());
    }
    return outdated;
  }

  /** Like {@link #checkEntity}, for a collection. */
  private boolean checkCollection(
      SessionImplementor copies, PersistentCollection<?> collection, CollectionEntry entry) {
    CollectionPersister persister = entry.getLoadedPersister();
    boolean changed = collection.isDirty();
    boolean outdated;
    if (collection.wasInitialized()) {
      Object current = MappedValue.elements(persister, collection.getSnapshot(persister));
      Object loaded =
          entry.getSnapshot() == null
              ? current
              : MappedValue.elements(persister, entry.getSnapshot());
      read(copies, context().getEntry(collection.getOwner()));
      var key = new CollectionKey(persister, entry.getLoadedKey());
      PersistentCollection<?> copy = copies.getPersistenceContextInternal().getCollection(key);
      Hibernate.initialize(copy);
      outdated =
          copy == null
              || !loaded.equals(MappedValue.elements(persister, copy.getSnapshot(persister)));
      // A flush would write outdated elements back even if they only lack equals.
      changed |=
          (outdated || !current.equals(loaded))
              && persister.isMutable()
              && !collection.equalsSnapshot(persister);
    } else {
      outdated = persister.hasCache(); // A refresh evicts it.
      if (!changed) {
        collection.postAction(); // Forgets the result of Hibernate.size.
      }
    }
    if ((firstMark || outdated) && changed) {
      throw unsavedChanges(persister.getRole());
    }
    return outdated;
  }

  /** Returns a copy of the entity, or null if it is gone. */
  private static Object read(SessionImplementor copies, EntityEntry entry) {
    return entry == null
        ? null
        : Hibernate.unproxy(copies.internalLoad(entry.getEntityName(), entry.getId(), true, true));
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
