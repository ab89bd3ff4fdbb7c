package fencepost.stacks.tests;

import static fencepost.stacks.tests.Database.token;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.guard.JpaGuard;
import fencepost.guard.TransactionMisuseException;
import jakarta.persistence.CascadeType;
import jakarta.persistence.Column;
import jakarta.persistence.ElementCollection;
import jakarta.persistence.Embeddable;
import jakarta.persistence.Embedded;
import jakarta.persistence.Entity;
import jakarta.persistence.FetchType;
import jakarta.persistence.Id;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.OneToMany;
import jakarta.persistence.OptimisticLockException;
import jakarta.persistence.PreUpdate;
import jakarta.persistence.Version;
import java.lang.ref.WeakReference;
import java.math.BigDecimal;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.function.Consumer;
import java.util.logging.LogManager;
import org.hibernate.Hibernate;
import org.hibernate.Session;
import org.hibernate.SessionFactory;
import org.hibernate.annotations.JdbcTypeCode;
import org.hibernate.annotations.UpdateTimestamp;
import org.hibernate.cfg.Configuration;
import org.hibernate.type.SqlTypes;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** A fenced merge of a detached entity is refused only if it would overwrite a newer value. */
@Timeout(120)
class JpaDetachedTest {
  private static final List<String> STATEMENTS = new ArrayList<>();
  private static Database database;
  private static SessionFactory factory;
  private static long lastId;

  private Wallet created;

  @Entity(name = "Wallet")
  static class Wallet {
    @Id long id;
    long balance;
    long doubled;
    byte[] flags = {0};
    @Embedded Owner owner = new Owner();
    @UpdateTimestamp Instant updated;
    Instant due;

    // The database stores these three differently.
    Instant opened = Instant.ofEpochSecond(1, 123_456_789);

    @Column(precision = 10, scale = 2)
    BigDecimal rate = new BigDecimal("1.234");

    @JdbcTypeCode(SqlTypes.JSON)
    String settings = "{\"b\":1,\"a\":2}";

    @ManyToOne(fetch = FetchType.LAZY)
    Wallet parent;

    @OneToMany(mappedBy = "parent", cascade = CascadeType.MERGE)
    List<Wallet> children = new ArrayList<>();

    @ElementCollection List<String> notes = new ArrayList<>();
    @ElementCollection Set<String> tags = new HashSet<>();

    @PreUpdate
    void updating() {
      doubled = 2 * balance;
    }
  }

  @Embeddable
  static class Owner {
    String name = "first";
  }

  @Entity(name = "Invoice")
  static class Invoice {
    @Id long id;
    @Version long version;
    long total;
  }

  @Entity(name = "Item")
  static class Item {
    @Id long id;
    long stock;
  }

  @BeforeAll
  static void open() throws Exception {
    LogManager.getLogManager().reset();
    database = Database.create("postgresql");
    var configuration =
        new Configuration()
            .addAnnotatedClass(Wallet.class)
            .addAnnotatedClass(Invoice.class)
            .addAnnotatedClass(Item.class)
            .setProperty("hibernate.hbm2ddl.auto", "create-only")
            .setProperty("jakarta.persistence.jdbc.url", database.url());
    configuration.setStatementInspector(sql -> {
      STATEMENTS.add(sql);
      return sql;
    });
    factory = configuration.buildSessionFactory();
  }

  @AfterAll
  static void close() {
    factory.close();
  }

  @BeforeEach
  void createWallet() {
    created = newWallet();
    factory.inTransaction(session -> session.persist(created));
  }

  private static Wallet newWallet() {
    var wallet = new Wallet();
    wallet.id = ++lastId;
    return wallet;
  }

  private Wallet load(boolean readOnly) {
    return factory.fromSession(session -> {
      session.setDefaultReadOnly(readOnly);
      Wallet wallet = session.find(Wallet.class, created.id);
      List.of(wallet.children, wallet.notes, wallet.tags).forEach(Hibernate::initialize);
      return wallet;
    });
  }

  private static void fenced(Consumer<Session> block) {
    factory.inSession(
        session -> new JpaGuard().fenced(session, token(5), () -> block.accept(session)));
  }

  private static void save(Wallet wallet) {
    fenced(session -> session.merge(wallet));
  }

  private void otherHolder(Consumer<Wallet> change) {
    fenced(session -> change.accept(session.find(Wallet.class, created.id)));
  }

  private static void assertRefused(String property, Wallet wallet) {
    String message =
        assertThrows(TransactionMisuseException.class, () -> save(wallet)).getMessage();
    assertTrue(message.contains("Wallet." + property), message);
    for (String advice : List.of("bulk update", "recomputed", "find the entity again", "UPDATE")) {
      assertTrue(message.contains(advice), message);
    }
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void refusesToOverwriteADeposit(boolean readOnly) {
    Wallet old = load(readOnly);
    otherHolder(wallet -> wallet.balance += 10);
    assertRefused("balance", old);
    old.balance += 1;
    assertRefused("balance", old);
    old.balance = 10;
    assertRefused("balance", old);
    assertRefused("balance", created);
    assertEquals(10, load(false).balance);
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void comparesEmbeddedAndMutableValuesAndAssociations(boolean readOnly) {
    Wallet old = load(readOnly);
    otherHolder(wallet -> wallet.owner.name = "second");
    assertRefused("owner", old);

    old = load(readOnly);
    old.flags[0] = 1;
    otherHolder(wallet -> wallet.flags[0] = 2);
    assertRefused("flags", old);

    old = load(readOnly);
    otherHolder(wallet -> wallet.parent = wallet);
    assertRefused("parent", old);
  }

  @Test
  void comparesTimesAndBytesOfAnInstanceThatWasWritten() {
    otherHolder(wallet -> wallet.due = Instant.EPOCH);
    assertRefused("due", created);

    createWallet();
    otherHolder(wallet -> wallet.opened = wallet.opened.plusSeconds(2));
    assertRefused("opened", created);

    createWallet();
    otherHolder(wallet -> wallet.flags[0] = 1);
    assertRefused("flags", created);
  }

  @Test
  void remembersALargeResultAtFirstAndOnceItsTypeWasMergedInAFence() throws Exception {
    database.execute("INSERT INTO Item (id, stock) SELECT generate_series(1, 100100), 0");
    List<Item> first = loadItems(100_100);
    database.execute("UPDATE Item SET stock = 1 WHERE id <= 100");
    assertThrows(
        TransactionMisuseException.class, () -> fenced(session -> session.merge(first.get(50))));

    List<Item> later = loadItems(100);
    database.execute("UPDATE Item SET stock = 2 WHERE id <= 100");
    assertThrows(
        TransactionMisuseException.class, () -> fenced(session -> session.merge(later.get(50))));
  }

  private static List<Item> loadItems(int count) {
    String query = "FROM Item WHERE id <= " + count + " ORDER BY id";
    return factory.fromSession(session -> session.createQuery(query, Item.class).list());
  }

  @Test
  void refusesACascadedMerge() throws Exception {
    Wallet child = newWallet();
    child.parent = created;
    save(child);
    Wallet old = load(false);
    database.execute("UPDATE Wallet SET balance = 10 WHERE id = " + child.id);
    assertRefused("balance", old);
  }

  @Test
  void refusesToRewriteAListButSavesTheChangesOfASet() {
    Wallet old = load(false);
    otherHolder(wallet -> List.of(wallet.notes, wallet.tags).forEach(all -> all.add("other")));
    Wallet current = load(false);
    old.notes.add("late");
    assertRefused("notes", old);
    old.notes.clear();
    old.tags.add("late");
    save(old);
    for (String note : List.of("second", "third")) {
      current.notes.add(note);
      save(current);
    }
    assertEquals(Set.of("other", "late"), load(false).tags);
    assertEquals(Set.of("other", "second", "third"), Set.copyOf(load(false).notes));
  }

  @Test
  void refusalStopsTheCommitOfYourOwnTransaction() {
    Wallet old = load(false);
    otherHolder(wallet -> wallet.balance += 10);
    assertThrows(
        TransactionMisuseException.class,
        () ->
            factory.inTransaction(session -> {
              new JpaGuard().raiseMark(session, token(5));
              session.merge(old);
            }));
    assertEquals(10, load(false).balance);
  }

  @ParameterizedTest
  @ValueSource(strings = {"loaded", "read-only", "persisted", "merged"})
  void savesACurrentInstanceRepeatedly(String origin) {
    if (origin.equals("merged")) {
      created = newWallet();
      save(created);
    }
    Wallet wallet = origin.matches("loaded|read-only") ? load(origin.equals("read-only")) : created;
    for (int i = 0; i < 3; i++) {
      wallet.balance += 1;
      wallet.flags[0] += 1;
      wallet.owner.name += "x";
      save(wallet);
    }
    assertEquals(3, load(false).balance);
    otherHolder(other -> other.balance = 0);
    assertRefused("balance", wallet);
  }

  @Test
  void savesAnUnchangedRowAndAnEntityFromInsideTheBlock() {
    save(load(false));
    otherHolder(wallet -> wallet.balance += 10);
    fenced(session -> {
      Wallet wallet = session.find(Wallet.class, created.id);
      wallet.balance += 1;
      session.merge(wallet);
      session.flush();
      session.clear();
      wallet.balance += 1;
      session.merge(wallet);
      wallet.balance += 1;
      session.merge(wallet);
    });
    assertEquals(13, load(false).balance);
  }

  @Test
  void leavesAVersionedEntityToHibernate() {
    var invoice = new Invoice();
    factory.inTransaction(session -> session.persist(invoice));
    invoice.total = 1;
    fenced(session -> session.merge(invoice));
    invoice.total = 2;
    assertThrows(OptimisticLockException.class, () -> fenced(session -> session.merge(invoice)));
    assertEquals(1, factory.fromSession(session -> session.find(Invoice.class, 0L)).total);
  }

  @Test
  void savesAgainAfterARollback() {
    Wallet wallet = load(false);
    wallet.balance = 1;
    Consumer<Session> failing =
        session -> {
          session.merge(wallet);
          session.flush();
          throw new ArithmeticException();
        };
    assertThrows(ArithmeticException.class, () -> fenced(failing));
    save(wallet);
    assertEquals(1, load(false).balance);
  }

  @Test
  void ignoresAGeneratedTimestamp() throws Exception {
    Wallet wallet = load(false);
    database.execute("UPDATE Wallet SET updated = now() + interval '1 hour'");
    wallet.balance = 1;
    save(wallet);
    assertEquals(1, load(false).balance);
  }

  @Test
  void savesAnInstanceThatTheGuardHasReloaded() {
    Wallet wallet =
        factory.fromSession(session -> {
          Wallet found = session.find(Wallet.class, created.id);
          otherHolder(other -> other.balance += 10);
          new JpaGuard().fenced(session, token(5), () -> {});
          return found;
        });
    wallet.balance += 1;
    save(wallet);
    assertEquals(11, load(false).balance);
  }

  @Test
  void outdatedInstanceCanBeRefreshedOrDeleted() {
    Wallet old = load(false);
    Wallet older = load(false);
    otherHolder(wallet -> wallet.balance += 10);
    fenced(session -> session.refresh(session.merge(old)));
    assertEquals(10, load(false).balance);
    assertRefused("balance", old);
    fenced(session -> session.remove(session.merge(older)));
    assertNull(factory.fromSession(session -> session.find(Wallet.class, created.id)));
  }

  @Test
  void leavesNewInstancesAndUnfencedMergesAlone() {
    Wallet old = load(false);
    var built = new Wallet();
    built.id = created.id;
    built.balance = 7;
    save(built);
    assertEquals(7, load(false).balance);
    factory.inTransaction(session -> session.merge(old));
    assertEquals(0, load(false).balance);
  }

  @Test
  void comparisonNeedsNoQuery() {
    Wallet wallet = load(false);
    STATEMENTS.clear();
    factory.inTransaction(session -> session.merge(wallet));
    List<String> unfenced = List.copyOf(STATEMENTS);
    Wallet another = load(false);
    STATEMENTS.clear();
    save(another);
    assertEquals(unfenced, STATEMENTS);
  }

  @Test
  void keepsNoEntityAlive() throws InterruptedException {
    otherHolder(wallet -> wallet.parent = wallet);
    var loaded = new WeakReference<>(load(false));
    while (!loaded.refersTo(null)) {
      System.gc();
      Thread.sleep(20);
    }
  }
}
