package fencepost.guard;

import org.hibernate.boot.Metadata;
import org.hibernate.boot.spi.BootstrapContext;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.hibernate.event.service.spi.EventListenerRegistry;
import org.hibernate.event.spi.EventType;
import org.hibernate.integrator.spi.Integrator;
import org.hibernate.service.spi.SessionFactoryServiceRegistry;

/**
 * Lets {@link JpaGuard} and {@link SpringGuard} refuse the merge of an outdated entity, and keep
 * the filters of collections. Hibernate finds this class on the class path, so applications do not
 * call it.
 */
public final class JpaIntegrator implements Integrator {
  /** For the service loader. */
  public JpaIntegrator() {}

  @Override
  public void integrate(
      Metadata metadata, BootstrapContext context, SessionFactoryImplementor factory) {
    // Hibernate Reactive casts each listener to its own interface, and no guard supports it.
    if (!isSupported() || factory.getClass().getName().startsWith("org.hibernate.reactive.")) {
      return;
    }
    var entities = new DetachedEntities();
    EventListenerRegistry listeners = factory.getEventEngine().getListenerRegistry();
    // A @PostLoad method may change the entity.
    listeners.getEventListenerGroup(EventType.POST_LOAD).prependListener(entities);
    listeners.getEventListenerGroup(EventType.POST_INSERT).appendListener(entities);
    listeners.getEventListenerGroup(EventType.POST_UPDATE).appendListener(entities);
    listeners.getEventListenerGroup(EventType.MERGE).appendListener(entities);
    listeners
        .getEventListenerGroup(EventType.MERGE)
        .prependListener(new DetachedCollections(entities));
    LoadListeners.register(listeners);
  }

  /** Lets Hibernate 5 start in an application that only takes locks. No guard supports it. */
  @Override
  @SuppressWarnings("deprecation")
  public void integrate(
      Metadata metadata,
      SessionFactoryImplementor factory,
      SessionFactoryServiceRegistry registry) {}

  @Override
  public void disintegrate(
      SessionFactoryImplementor factory, SessionFactoryServiceRegistry registry) {}

  /**
   * The listeners need Hibernate 6.6, and must not break an application with an older one that only
   * takes locks. This class is new in 6.6. Hibernate's own version is lost in a shaded jar.
   */
  private static boolean isSupported() {
    return Integrator.class.getResource("/org/hibernate/annotations/ConcreteProxy.class") != null;
  }
}
