package fencepost.guard;

import static org.hibernate.bytecode.enhance.spi.LazyPropertyInitializer.UNFETCHED_PROPERTY;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.CollectionEntry;
import org.hibernate.engine.spi.CollectionKey;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.PersistenceContext;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.event.service.spi.EventListenerRegistry;
import org.hibernate.event.spi.EventType;
import org.hibernate.event.spi.InitializeCollectionEvent;
import org.hibernate.event.spi.LoadEvent;
import org.hibernate.event.spi.LoadEventListener;
import org.hibernate.event.spi.PostLoadEvent;
import org.hibernate.event.spi.RefreshContext;
import org.hibernate.event.spi.RefreshEvent;
import org.hibernate.event.spi.RefreshEventListener;
import org.hibernate.persister.collection.CollectionPersister;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.type.ComponentType;
import org.hibernate.type.Type;

/**
 * Records the {@link CollectionOrigin} of collections, and refuses to load a withheld one.
 *
 * <p>Hibernate has an event for each load by a key, but none for a query. One listener runs before
 * such a load and one after it, and the collections that arrive in between are complete. If the
 * load fails, the second listener does not run, and no collection counts as complete.
 */
final class LoadListeners {
  /**
   * A load by a key that has not ended.
   *
   * @param unloaded the session's collections that it may fill
   */
  private record Load(CollectionOrigin origin, List<CollectionKey> unloaded, Load outer) {}

  /** It has only keys, because a collection would keep its session alive. */
  private static final class SessionLoads {
    private Load current;

    /** The withheld collections that Hibernate may fill while it loads something else. */
    private final Set<CollectionKey> withheld = new HashSet<>();
  }

  private static final WeakIdentityMap<SessionLoads> SESSIONS = new WeakIdentityMap<>();

  private LoadListeners() {}

  static void register(EventListenerRegistry listeners) {
    var finds = listeners.getEventListenerGroup(EventType.LOAD);
    finds.prependListener(LoadListeners::beforeFind);
    finds.appendListener(LoadListeners::afterFind);
    var lazyLoads = listeners.getEventListenerGroup(EventType.INIT_COLLECTION);
    lazyLoads.prependListener(LoadListeners::beforeLazyLoad);
    lazyLoads.appendListener(event -> end(event.getSession()));
    var refreshes = listeners.getEventListenerGroup(EventType.REFRESH);
    refreshes.prependListener((OnRefresh) LoadListeners::beforeRefresh);
    refreshes.appendListener((OnRefresh) event -> end(event.getSession()));
    listeners.getEventListenerGroup(EventType.POST_LOAD).prependListener(LoadListeners::loaded);
  }

  private interface OnRefresh extends RefreshEventListener {
    @Override
    default void onRefresh(RefreshEvent event, RefreshContext refreshed) {
      onRefresh(event);
    }
  }

  /** Withholds the collection again whenever another load has filled it. */
  static void keepWithheld(SessionImplementor session, CollectionKey key) {
    loadsOf(session).withheld.add(key);
  }

  private static void beforeFind(LoadEvent event, LoadEventListener.LoadType type) {
    if (!type.isAllowProxyCreation()) {
      begin(event.getSession(), List.of());
    }
  }

  private static void afterFind(LoadEvent event, LoadEventListener.LoadType type) {
    if (!type.isAllowProxyCreation()) {
      end(event.getSession());
    }
  }

  private static void beforeRefresh(RefreshEvent event) {
    HiddenAssociations.forget(event.getObject());
    begin(event.getSession(), List.of());
  }

  private static void beforeLazyLoad(InitializeCollectionEvent event) {
    SessionImplementor session = event.getSession();
    PersistenceContext context = session.getPersistenceContextInternal();
    PersistentCollection<?> collection = event.getCollection();
    CollectionEntry entry = context.getCollectionEntry(collection);
    if (entry == null || entry.getLoadedPersister() == null) {
      begin(session, List.of()); // Hibernate reports the error.
      return;
    }
    CollectionPersister persister = entry.getLoadedPersister();
    // Hibernate itself fills an eager collection after each query that returns its owner.
    boolean isUsed = persister.isLazy() || context.isLoadFinished();
    if (isUsed && CollectionOrigin.isWithheld(collection)) {
      throw CollectionReload.filterUnknown(persister);
    }
    begin(session, loadedTogether(session, collection, entry));
  }

  /** Returns the collection's key, and those of the others in its batch or subselect. */
  private static List<CollectionKey> loadedTogether(
      SessionImplementor session, PersistentCollection<?> collection, CollectionEntry entry) {
    PersistenceContext context = session.getPersistenceContextInternal();
    CollectionPersister persister = entry.getLoadedPersister();
    var keys = new ArrayList<>(List.of(new CollectionKey(persister, entry.getLoadedKey())));
    EntityEntry owner = context.getEntry(collection.getOwner());
    if (owner != null
        && session.getLoadQueryInfluencers().effectiveSubselectFetchEnabled(persister)
        && context.getBatchFetchQueue().getSubselect(owner.getEntityKey()) != null) {
      context.forEachCollectionEntry(
          (other, otherEntry) -> {
            if (otherEntry.getLoadedPersister() == persister) {
              keys.add(new CollectionKey(persister, otherEntry.getLoadedKey()));
            }
          },
          false);
    } else if (session.getLoadQueryInfluencers().effectivelyBatchLoadable(persister)) {
      int size = session.getLoadQueryInfluencers().effectiveBatchSize(persister);
      for (Object key :
          context.getBatchFetchQueue().getCollectionBatch(persister, entry.getLoadedKey(), size)) {
        if (key != null) {
          keys.add(new CollectionKey(persister, key));
        }
      }
    }
    return keys;
  }

  private static void begin(SessionImplementor session, List<CollectionKey> keys) {
    PersistenceContext context = session.getPersistenceContextInternal();
    SessionLoads loads = loadsOf(session);
    loads.withheld.removeIf(key -> !CollectionOrigin.isWithheld(context.getCollection(key)));
    var unloaded = new ArrayList<>(loads.withheld);
    for (CollectionKey key : keys) {
      PersistentCollection<?> collection = context.getCollection(key);
      if (collection != null && !collection.wasInitialized()) {
        unloaded.add(key);
      }
    }
    var origin = new CollectionOrigin(EnabledFilters.withoutResolvers(session));
    loads.current = new Load(origin, unloaded, loads.current);
  }

  private static void end(SessionImplementor session) {
    SessionLoads loads = loadsOf(session);
    Load load = loads.current;
    loads.current = load.outer();
    load.origin().setComplete();
    for (CollectionKey key : load.unloaded()) {
      var collection = session.getPersistenceContextInternal().getCollection(key);
      if (collection == null || !collection.wasInitialized()) {
        continue;
      }
      if (CollectionOrigin.wasWithheld(collection)) {
        CollectionReload.withhold(session, collection);
      } else {
        load.origin().assignToLoaded(session, collection);
      }
    }
  }

  /** Records the associations and collections that have come with an entity. */
  private static void loaded(PostLoadEvent event) {
    SessionImplementor session = event.getSession();
    EntityPersister persister = event.getPersister();
    if (session == null) {
      return;
    }
    boolean isFiltered = session.getLoadQueryInfluencers().hasEnabledFilters();
    if (isFiltered) {
      HiddenAssociations.remember(session, persister, event.getEntity());
    }
    if (!persister.hasCollections()) {
      return;
    }
    SessionLoads loads = SESSIONS.get(session);
    Load load = loads == null ? null : loads.current;
    if (load == null && !isFiltered) {
      return;
    }
    var collections = new ArrayList<PersistentCollection<?>>();
    findLoaded(
        session, persister.getPropertyTypes(), persister.getValues(event.getEntity()), collections);
    for (PersistentCollection<?> collection : collections) {
      (load == null
              ? new CollectionOrigin(EnabledFilters.withoutResolvers(session))
              : load.origin())
          .assignToLoaded(session, collection);
    }
  }

  private static void findLoaded(
      SessionImplementor session,
      Type[] types,
      Object[] values,
      List<PersistentCollection<?>> found) {
    for (int i = 0; i < types.length; i++) {
      if (values[i] == null || values[i] == UNFETCHED_PROPERTY) {
        continue;
      }
      if (types[i] instanceof ComponentType component) {
        findLoaded(session, component.getSubtypes(), component.getPropertyValues(values[i]), found);
      } else if (types[i].isCollectionType()) {
        PersistentCollection<?> collection =
            values[i] instanceof PersistentCollection<?> wrapper
                ? wrapper
                : session.getPersistenceContextInternal().getCollectionHolder(values[i]);
        if (collection != null && collection.wasInitialized()) {
          found.add(collection);
        }
      }
    }
  }

  private static SessionLoads loadsOf(SessionImplementor session) {
    SessionLoads loads = SESSIONS.get(session);
    if (loads == null) {
      loads = new SessionLoads();
      SESSIONS.put(session, loads);
    }
    return loads;
  }
}
