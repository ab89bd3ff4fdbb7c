package fencepost.guard;

import java.util.Set;
import org.hibernate.Hibernate;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.event.spi.MergeContext;
import org.hibernate.event.spi.MergeEvent;
import org.hibernate.event.spi.MergeEventListener;
import org.hibernate.persister.collection.CollectionPersister;
import org.hibernate.persister.entity.EntityPersister;

/**
 * Finds a changed list or map of a detached entity that would overwrite newer elements.
 *
 * <p>A collection keeps the elements that it has read, and Hibernate saves only the difference from
 * those. That is safe for a set, but a list is rewritten, and an entry of a map is replaced. This
 * runs before the merge, which discards the elements that the managed copy has read.
 *
 * <p>It checks only the first merge of an instance, because no merge updates what its collections
 * have read.
 */
record DetachedCollections(DetachedEntities entities) implements MergeEventListener {
  @Override
  public void onMerge(MergeEvent event, MergeContext copied) {
    onMerge(event);
  }

  @Override
  public void onMerge(MergeEvent event) {
    if (event.getOriginal() == null || !Hibernate.isInitialized(event.getOriginal())) {
      return;
    }
    SessionImplementor session = event.getSession();
    Object detached = Hibernate.unproxy(event.getOriginal());
    if (!entities.awaitsFirstMerge(detached)
        || session.getPersistenceContextInternal().isEntryFor(detached)
        || !SessionMarks.of(session).isFenced()) {
      return;
    }
    EntityPersister owner = session.getEntityPersister(event.getEntityName(), detached);
    Object[] values = owner.getValues(detached);
    for (int i = 0; i < values.length; i++) {
      if (values[i] instanceof PersistentCollection<?> collection
          && !(collection instanceof Set<?>)
          && collection.wasInitialized()
          && collection.getRole() != null
          && collection.getStoredSnapshot() != null) {
        check(session, owner, detached, i, collection);
      }
    }
  }

  private void check(
      SessionImplementor session,
      EntityPersister owner,
      Object detached,
      int property,
      PersistentCollection<?> collection) {
    CollectionPersister persister =
        owner.getFactory().getMappingMetamodel().getCollectionDescriptor(collection.getRole());
    if (persister.isInverse()) {
      return;
    }
    Object known = elements(persister, collection.getStoredSnapshot());
    Object merged = elements(persister, collection.getSnapshot(persister));
    if (known.equals(merged)) {
      return;
    }
    Object id = owner.getIdentifierMapping().getIdentifier(detached);
    Object managed = Hibernate.unproxy(session.internalLoad(owner.getEntityName(), id, true, true));
    if (managed != null
        && owner.getValue(managed, property) instanceof PersistentCollection<?> current) {
      Hibernate.initialize(current);
      Object stored = elements(persister, current.getSnapshot(persister));
      if (!stored.equals(known) && !stored.equals(merged)) {
        entities.refuse(session, managed, persister.getRole());
      }
    }
  }

  /** The database may return the elements of a list without an index in any order. */
  private static Object elements(CollectionPersister persister, Object snapshot) {
    Object elements = MappedValue.elements(persister, snapshot);
    return persister.hasIndex() ? elements : MappedValue.counted(elements);
  }
}
