package fencepost.stacks.tests;

import fencepost.guard.JpaGuard;
import fencepost.guard.Sequencer;
import fencepost.stacks.tests.Customers.Part;
import jakarta.persistence.EntityManager;
import jakarta.persistence.FlushModeType;
import java.sql.Connection;
import java.util.ArrayList;
import java.util.List;
import java.util.function.IntConsumer;
import org.hibernate.Interceptor;
import org.hibernate.Session;
import org.hibernate.SessionBuilder;
import org.hibernate.Transaction;
import org.hibernate.resource.jdbc.spi.StatementInspector;
import org.hibernate.type.Type;

/** Programs for one Hibernate session, which outlives its transactions. */
class JpaComparison extends Comparison {
  private final Customers customers;
  private final List<IntConsumer> held = new ArrayList<>();
  Session session;

  /** Changes each new invoice. */
  private static final class Surcharge implements Interceptor {
    @Override
    public boolean onPersist(
        Object entity, Object id, Object[] state, String[] names, Type[] types) {
      int amount = List.of(names).indexOf("amount");
      state[amount] = (Long) state[amount] + 1000;
      return true;
    }
  }

  JpaComparison(Customers customers) {
    this.customers = customers;
  }

  @Override
  @SuppressWarnings("deprecation") // Hibernate 6 has only this form of statementInspector.
  List<String> around(Runnable program) throws Exception {
    customers.reset();
    SessionBuilder builder = customers.sessions();
    if (choose("plugins", 2) == 1) {
      StatementInspector inspector =
          sql ->
              sql.startsWith("delete")
                  ? sql
                  : sql.replaceAll(
                      "(from|join) Invoice", "$1 (select * from Invoice where id <> 3)");
      builder = builder.interceptor(new Surcharge()).statementInspector(inspector);
    }
    try (Connection open = choose("connection", 6) == 0 ? customers.database.connect() : null;
        Session opened = (open == null ? builder : builder.connection(open)).openSession()) {
      session = opened;
      if (open != null) {
        open.setTransactionIsolation(Connection.TRANSACTION_READ_COMMITTED);
      }
      if (choose("filter", 2) == 1) {
        session.enableFilter("amounts").setParameterList("hidden", List.of(-1L, -2L));
      }
      program.run();
    }
    return customers.rows();
  }

  @Override
  void ownTransaction(Runnable code) {
    Transaction transaction = session.getTransaction();
    if (transaction.isActive()) {
      code.run();
      return;
    }
    transaction.begin();
    try {
      code.run();
      transaction.commit();
    } finally {
      if (transaction.isActive()) {
        transaction.rollback();
      }
    }
  }

  @Override
  void fenced(Sequencer token, Runnable code) {
    new JpaGuard().fenced(session, token, code::run);
  }

  private Part part() {
    return Part.values()[choose("part", Part.values().length)];
  }

  @Override
  Runnable read() {
    long id = choose("read", 2);
    Part part = part();
    var query = "from Customer where id = " + id;
    // A flush would write the values without equals, and lock their row against the other holder.
    return choose("query", 3) == 0
        ? () ->
            held.add(
                part.take(
                    ((EntityManager) session)
                        .createQuery(query, Customer.class)
                        .setFlushMode(FlushModeType.COMMIT)
                        .getSingleResult()))
        : () -> held.add(part.take(session.find(Customer.class, id)));
  }

  @Override
  Runnable write() {
    long id = choose("write", 2);
    Part part = part();
    int number = nextNumber();
    return switch (choose("how", 10)) {
      case 0 -> () -> session.flush();
      case 1 -> () -> session.find(Customer.class, id).invoices.removeIf(old -> old.id == id + 2);
      case 2, 3, 4 -> () -> held.get(number % held.size()).accept(number);
      case 5 -> () -> session.createQuery("from Invoice", Customer.Invoice.class).getResultList();
      default -> () -> part.take(session.find(Customer.class, id)).accept(number);
    };
  }

  @Override
  Runnable otherHolder() {
    long id = choose("other", 2);
    Part part = part();
    int number = nextNumber();
    return () -> customers.change(id, part, number);
  }

  @Override
  Runnable databaseError() {
    return () -> session.doWork(c -> Database.execute(c, "INSERT INTO accounts VALUES (1, 0)"));
  }

  @Override
  boolean mayRefuse(String message) {
    return contended && message.contains("get it from its entity")
        || caught && (message.contains("has failed") || message.contains("cannot commit"));
  }
}
