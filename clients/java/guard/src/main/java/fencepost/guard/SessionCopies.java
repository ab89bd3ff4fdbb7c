package fencepost.guard;

import java.sql.Connection;
import java.util.HashMap;
import java.util.Map;
import org.hibernate.CacheMode;
import org.hibernate.Hibernate;
import org.hibernate.SessionFactory;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.CollectionEntry;
import org.hibernate.engine.spi.CollectionKey;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.persister.collection.CollectionPersister;
import org.hibernate.persister.entity.EntityPersister;

/** Reads what the database now has for a session's objects, on its connection, without a cache. */
final class SessionCopies implements AutoCloseable {
  private final SessionImplementor original;
  private final Connection connection;
  private final EnabledFilters currentFilters;
  private final Map<EnabledFilters, SessionImplementor> sessions = new HashMap<>();

  SessionCopies(SessionImplementor original, Connection connection) {
    this.original = original;
    this.connection = connection;
    this.currentFilters = EnabledFilters.of(original);
  }

  EnabledFilters currentFilters() {
    return currentFilters;
  }

  /** Returns the session that has the copies for these filters. */
  SessionImplementor session(EnabledFilters filters) {
    return sessions.computeIfAbsent(filters, this::open);
  }

  /** Returns a copy of the entity, or null if it is gone. */
  Object entity(Object entity, EnabledFilters filters) {
    EntityEntry entry = original.getPersistenceContextInternal().getEntry(entity);
    return entry == null
        ? null
        : Hibernate.unproxy(
            session(filters).internalLoad(entry.getEntityName(), entry.getId(), true, true));
  }

  /** Returns the {@link MappedValue#elements} of the collection, or null if its owner is gone. */
  Object elements(PersistentCollection<?> collection, EnabledFilters filters) {
    CollectionEntry entry = original.getPersistenceContextInternal().getCollectionEntry(collection);
    CollectionPersister persister = entry.getLoadedPersister();
    entity(collection.getOwner(), filters);
    var key = new CollectionKey(persister, entry.getLoadedKey());
    var copy = session(filters).getPersistenceContextInternal().getCollection(key);
    Hibernate.initialize(copy);
    return copy == null ? null : MappedValue.elements(persister, copy.getSnapshot(persister));
  }

  /** Returns whether the filters let a session load the entity of this copy. */
  boolean isVisible(EntityPersister persister, Object copy, EnabledFilters filters) {
    Object id = persister.getIdentifierMapping().getIdentifier(copy);
    // In Hibernate 6, a join may already have brought it into a session despite the filters.
    try (SessionImplementor empty = open(filters)) {
      return empty.internalLoad(persister.getEntityName(), id, true, true) != null;
    }
  }

  private SessionImplementor open(EnabledFilters filters) {
    SessionImplementor copies =
        ((SessionFactory) original.getFactory())
            .withOptions()
            .connection(connection)
            .autoJoinTransactions(false)
            .tenantIdentifier(original.getTenantIdentifierValue())
            .statementInspector(original.getJdbcSessionContext().getStatementInspector())
            .openSession()
            .unwrap(SessionImplementor.class);
    copies.setCacheMode(CacheMode.IGNORE);
    filters.enableIn(copies);
    return copies;
  }

  @Override
  public void close() {
    sessions.values().forEach(SessionImplementor::close);
  }
}
