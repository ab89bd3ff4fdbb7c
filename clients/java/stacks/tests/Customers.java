package fencepost.stacks.tests;

import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import java.util.function.IntConsumer;
import java.util.function.ObjIntConsumer;
import java.util.logging.LogManager;
import org.hibernate.Hibernate;
import org.hibernate.Session;
import org.hibernate.SessionBuilder;
import org.hibernate.SessionFactory;
import org.hibernate.cfg.Configuration;

/** A database with the customers 0 and 1. Each has two invoices, and a filter can hide one. */
final class Customers implements AutoCloseable {
  static final List<String> TABLES =
      List.of("Invoice", "Customer_tags", "Customer_counts", "Customer_branches", "Customer");

  /** The mutable parts of a customer. */
  enum Part {
    NUMBER,
    EMBEDDED,
    DATE,
    BYTES,
    JSON_MAP,
    JSON_OBJECT,
    CONVERTED,
    SET,
    MAP,
    ELEMENT,
    CHILD,
    CHILDREN;

    /** Reads the part, and returns code that changes it, given a number that is new. */
    IntConsumer take(Customer customer) {
      return switch (this) {
        case NUMBER -> n -> customer.visits += n;
        case EMBEDDED -> hold(customer.address, (address, n) -> address.city += n);
        case DATE -> hold(customer.seen, (date, n) -> date.setTime(date.getTime() + 1000L * n));
        case BYTES -> hold(customer.flags, (flags, n) -> flags[0]++);
        case JSON_MAP -> hold(customer.settings, (map, n) -> map.put("plan", map.get("plan") + n));
        case JSON_OBJECT -> hold(customer.profile, (note, n) -> note.text += n);
        case CONVERTED -> hold(customer.note, (note, n) -> note.text += n);
        case SET -> hold(customer.tags, (tags, n) -> tags.add(tags.size() + ":" + n));
        case MAP ->
            hold(customer.counts, (counts, n) -> counts.put("a", counts.getOrDefault("a", 0) + n));
        case ELEMENT -> hold(customer.branches.get(0), (address, n) -> address.city += n);
        case CHILD -> {
          Customer.Invoice invoice = customer.invoices.get(0);
          yield hold(invoice.address, (address, n) -> address.city += invoice.currency + n);
        }
        case CHILDREN ->
            hold(customer.invoices, (list, n) -> list.add(customer.invoice(100 + n, list.size())));
      };
    }

    private static <T> IntConsumer hold(T value, ObjIntConsumer<T> change) {
      Hibernate.initialize(value);
      return n -> change.accept(value, n);
    }
  }

  final Database database;
  final SessionFactory factory;

  Customers(String driver) throws Exception {
    LogManager.getLogManager().reset();
    database = Database.create(driver);
    factory =
        new Configuration()
            .addAnnotatedClass(Customer.class)
            .addAnnotatedClass(Customer.Invoice.class)
            .setProperty("jakarta.persistence.jdbc.url", database.url())
            .setProperty("hibernate.connection.isolation", "READ_COMMITTED")
            .setProperty("hibernate.hbm2ddl.auto", "create-only")
            .buildSessionFactory();
  }

  SessionBuilder sessions() {
    return factory.withOptions().tenantIdentifier((Object) "tenant");
  }

  void commit(Consumer<Session> code) {
    try (Session session = sessions().openSession()) {
      session.beginTransaction();
      code.accept(session);
      session.getTransaction().commit();
    }
  }

  void change(long id, Part part, int number) {
    commit(session -> part.take(session.find(Customer.class, id)).accept(number));
  }

  void reset() {
    commit(session -> {
      for (String table : TABLES) {
        session.doWork(connection -> Database.execute(connection, "DELETE FROM " + table));
      }
      for (long id = 0; id < 2; id++) {
        var customer = new Customer();
        customer.id = id;
        customer.invoices.addAll(List.of(customer.invoice(id, 0), customer.invoice(id + 2, -1)));
        session.persist(customer);
      }
    });
  }

  List<String> rows() {
    var rows = new ArrayList<String>();
    commit(session -> session.doWork(connection -> rows.addAll(Database.rows(connection, TABLES))));
    return rows;
  }

  @Override
  public void close() {
    factory.close();
  }
}
