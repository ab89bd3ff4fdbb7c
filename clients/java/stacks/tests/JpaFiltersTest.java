package fencepost.stacks.tests;

import static fencepost.stacks.tests.Database.token;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.guard.JpaGuard;
import fencepost.guard.TransactionMisuseException;
import jakarta.persistence.CascadeType;
import jakarta.persistence.ElementCollection;
import jakarta.persistence.Embeddable;
import jakarta.persistence.Embedded;
import jakarta.persistence.Entity;
import jakarta.persistence.FetchType;
import jakarta.persistence.Id;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.OneToMany;
import jakarta.persistence.OneToOne;
import jakarta.persistence.OrderColumn;
import jakarta.persistence.Version;
import jakarta.persistence.criteria.Join;
import jakarta.persistence.criteria.JoinType;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.logging.LogManager;
import org.hibernate.Session;
import org.hibernate.SessionFactory;
import org.hibernate.annotations.Filter;
import org.hibernate.annotations.FilterDef;
import org.hibernate.annotations.ParamDef;
import org.hibernate.annotations.SQLRestriction;
import org.hibernate.cfg.Configuration;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.junit.jupiter.params.provider.ValueSource;

/**
 * A mark never widens what the program has loaded with a filter. Buyer 1 has the expired sale 1,
 * the paid sale 2 and a paid card. Buyer 2 has the expired sale 3.
 */
@Timeout(120)
class JpaFiltersTest {
  private static final String EXPIRED =
      "from Buyer b join fetch b.sales s where s.state = 'expired' and b.id = 1";

  private static Database database;
  private static SessionFactory factory;
  private Session session;

  @Entity(name = "Buyer")
  @FilterDef(name = "state", parameters = @ParamDef(name = "state", type = String.class))
  @FilterDef(
      name = "resolved",
      parameters = @ParamDef(name = "state", type = String.class, resolver = Resolver.class))
  static class Buyer {
    @Id long id;
    @Version long version;
    long visits;
    @Embedded Notes notes = new Notes();

    @OneToMany(mappedBy = "buyer", cascade = CascadeType.ALL, orphanRemoval = true)
    @Filter(name = "state", condition = "state = :state")
    @Filter(name = "resolved", condition = "state = :state")
    List<Sale> sales = new ArrayList<>();

    @OneToMany(mappedBy = "buyer")
    @SQLRestriction("state = 'expired'")
    Set<Sale> restricted = new HashSet<>();

    @OneToOne(mappedBy = "holder")
    Card card;
  }

  public static class Resolver implements Supplier<String> {
    static Supplier<String> state;

    @Override
    public String get() {
      return state.get();
    }
  }

  @Embeddable
  static class Notes {
    String title = "t";
    @ElementCollection Set<String> lines = new HashSet<>();
  }

  @Entity(name = "Sale")
  static class Sale {
    @Id long id;
    String state;

    @ManyToOne(fetch = FetchType.LAZY)
    Buyer buyer;
  }

  @Entity(name = "Card")
  @FilterDef(name = "expiredCards", applyToLoadByKey = true)
  @Filter(name = "expiredCards", condition = "state = 'expired'")
  static class Card {
    @Id long id;
    String state;
    @OneToOne Buyer holder;
    @ManyToOne Shelf shelf;
  }

  @Entity(name = "Shelf")
  static class Shelf {
    @Id long id;

    @ElementCollection(fetch = FetchType.EAGER)
    Set<String> labels = new HashSet<>();

    @ElementCollection @OrderColumn int[] sizes = {};
  }

  /** The queries that select the expired sales of buyer 1. */
  enum Filtered {
    WHERE(session -> session.createQuery(EXPIRED, Buyer.class).getSingleResult()),
    OWNER_LOADED_FIRST(session -> {
      session.find(Buyer.class, 1L);
      return WHERE.load.apply(session);
    }),
    CRITERIA_WHERE(session -> criteria(session, false)),
    CRITERIA_ON(session -> criteria(session, true)),
    NATIVE(session -> {
      @SuppressWarnings("deprecation")
      var query =
          session
              .createNativeQuery(
                  "SELECT {b.*}, {s.*} FROM Buyer b JOIN Sale s ON s.buyer_id = b.id"
                      + " AND s.state = 'expired' WHERE b.id = 1")
              .addEntity("b", Buyer.class);
      query.addFetch("s", "b", "sales");
      query.list();
      return session.find(Buyer.class, 1L);
    });

    final Function<Session, Buyer> load;

    Filtered(Function<Session, Buyer> load) {
      this.load = load;
    }
  }

  /** The loads that have all members of a collection. */
  enum Complete {
    LAZY(session -> session.find(Buyer.class, 1L)),
    GRAPH(session -> {
      var graph = session.createEntityGraph(Buyer.class);
      graph.addAttributeNodes("sales");
      return session.find(Buyer.class, 1L, Map.of("jakarta.persistence.loadgraph", graph));
    }),
    BATCH(session -> {
      session.setFetchBatchSize(8);
      return afterAnotherBuyer(session);
    }),
    SUBSELECT(session -> {
      session.setSubselectFetchingEnabled(true);
      return afterAnotherBuyer(session);
    }),
    REFRESHED(session -> {
      Buyer buyer = Filtered.WHERE.load.apply(session);
      session.refresh(buyer);
      return buyer;
    });

    final Function<Session, Buyer> load;

    Complete(Function<Session, Buyer> load) {
      this.load = load;
    }
  }

  private static Buyer criteria(Session session, boolean inJoin) {
    var builder = session.getCriteriaBuilder();
    var query = builder.createQuery(Buyer.class);
    var buyer = query.from(Buyer.class);
    var fetched = (Join<?, ?>) buyer.fetch("sales", JoinType.LEFT);
    var expired = builder.equal(fetched.get("state"), "expired");
    var first = builder.equal(buyer.get("id"), 1L);
    if (inJoin) {
      fetched.on(expired);
    }
    query.where(inJoin ? first : builder.and(first, expired));
    return session.createQuery(query).getSingleResult();
  }

  /** Loads the sales of buyer 2, which may bring those of buyer 1. */
  private static Buyer afterAnotherBuyer(Session session) {
    List<Buyer> buyers = session.createQuery("from Buyer order by id", Buyer.class).list();
    assertEquals(List.of(3L), ids(buyers.get(1).sales));
    return buyers.get(0);
  }

  @BeforeAll
  static void create() throws Exception {
    LogManager.getLogManager().reset();
    database = Database.create("postgresql");
    var configuration =
        new Configuration()
            .setProperty("jakarta.persistence.jdbc.url", database.url())
            .setProperty("hibernate.hbm2ddl.auto", "create-only");
    List.of(Buyer.class, Sale.class, Card.class, Shelf.class)
        .forEach(configuration::addAnnotatedClass);
    factory = configuration.buildSessionFactory();
  }

  @AfterAll
  static void drop() {
    factory.close();
  }

  @BeforeEach
  void open() {
    change(
        """
        DELETE FROM Card; DELETE FROM Sale; DELETE FROM Buyer_lines; DELETE FROM Buyer;
        DELETE FROM Shelf_labels; DELETE FROM Shelf_sizes; DELETE FROM Shelf;
        INSERT INTO Buyer (id, version, visits, title) VALUES (1, 0, 0, 't'), (2, 0, 0, 't');
        INSERT INTO Buyer_lines (Buyer_id, lines) VALUES (1, 'a'), (1, 'b');
        INSERT INTO Shelf VALUES (1);
        INSERT INTO Shelf_labels (Shelf_id, labels) VALUES (1, 'a'), (1, 'b');
        INSERT INTO Card (id, state, holder_id, shelf_id) VALUES (1, 'paid', 1, 1);
        INSERT INTO Sale (id, state, buyer_id) VALUES (1, 'expired', 1), (2, 'paid', 1), (3, 'expired', 2)
        """);
    session = factory.openSession();
  }

  @AfterEach
  void close() {
    session.close();
  }

  /** Another holder commits. */
  private static void change(String sql) {
    factory.inTransaction(other -> other.doWork(connection -> Database.execute(connection, sql)));
  }

  private static void visit() {
    change("UPDATE Buyer SET visits = visits + 1");
  }

  private static void sell(long id, String state) {
    change("INSERT INTO Sale (id, state, buyer_id) VALUES (%s, '%s', 1)".formatted(id, state));
  }

  private static List<Long> ids(Collection<Sale> sales) {
    return sales.stream().map(sale -> sale.id).sorted().toList();
  }

  private void fenced(Runnable block) {
    new JpaGuard().fenced(session, token(1), block::run);
  }

  private void assertRefused(Runnable block) {
    var error = assertThrows(TransactionMisuseException.class, () -> fenced(block));
    assertTrue(error.getMessage().contains("run the query after the mark"), error::getMessage);
  }

  @ParameterizedTest
  @EnumSource
  void useOfAFilteredCollectionIsRefused(Filtered query) throws Exception {
    Buyer buyer = query.load.apply(session);
    assertEquals(List.of(1L), ids(buyer.sales));
    assertRefused(() -> buyer.sales.forEach(session::remove));
    assertEquals(3, database.number("SELECT COUNT(*) FROM Sale"));
  }

  @ParameterizedTest
  @EnumSource
  void blocksThatDoNotUseTheCollectionCommit(Filtered query) throws Exception {
    Buyer buyer = query.load.apply(session);
    fenced(() -> {});
    assertEquals(0, buyer.version);
    fenced(() -> buyer.visits++);
    visit();
    fenced(() -> buyer.visits++);
    assertEquals(3, database.number("SELECT visits FROM Buyer WHERE id = 1"));
    assertEquals(3, database.number("SELECT COUNT(*) FROM Sale"));
    assertRefused(() -> buyer.sales.size());
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void cascadeAndOrphanRemovalDeleteNoHiddenMember(boolean isRefreshed) throws Exception {
    for (boolean removesOwner : new boolean[] {false, true}) {
      Buyer buyer = Filtered.WHERE.load.apply(session);
      if (isRefreshed) {
        visit();
      }
      assertRefused(removesOwner ? () -> session.remove(buyer) : () -> buyer.sales.clear());
    }
    assertEquals(3, database.number("SELECT COUNT(*) FROM Sale"));
  }

  @Test
  void queryInTheBlockLoadsTheCollectionAgain() throws Exception {
    Buyer buyer = Filtered.WHERE.load.apply(session);
    sell(4, "expired");
    fenced(() -> {
      Filtered.WHERE.load.apply(session);
      assertEquals(List.of(1L, 4L), ids(buyer.sales));
      buyer.sales.clear();
    });
    assertEquals(5, database.number("SELECT SUM(id) FROM Sale"));
    assertRefused(() -> buyer.sales.clear());
  }

  @Test
  void loadsThatAFilterDoesNotAffectCallNoResolver() {
    var calls = new AtomicInteger();
    Resolver.state = () -> "call " + calls.incrementAndGet();
    session.enableFilter("resolved");
    assertEquals(2, session.find(Shelf.class, 1L).labels.size());
    assertEquals(2, session.find(Buyer.class, 1L).notes.lines.size());
    assertEquals(0, calls.get());
  }

  @Test
  void resolverMayLoadEntitiesAndItsValueIsKept() {
    Resolver.state = () -> session.find(Sale.class, 3L).state;
    session.enableFilter("resolved");
    Buyer buyer = session.find(Buyer.class, 1L);
    assertEquals(List.of(1L), ids(buyer.sales));
    Resolver.state = () -> "paid";
    visit();
    fenced(() -> assertEquals(List.of(1L), ids(buyer.sales)));
  }

  @Test
  void refreshInTheBlockLoadsAllMembers() {
    Buyer buyer = Filtered.WHERE.load.apply(session);
    fenced(() -> {
      session.refresh(buyer);
      assertEquals(List.of(1L, 2L), ids(buyer.sales));
    });
  }

  @Test
  void fetchedCollectionIsUsableUntilItGainsAMember() {
    sell(4, "expired");
    change("DELETE FROM Sale WHERE id = 2");
    Buyer buyer = session.createQuery(EXPIRED + " order by s.id desc", Buyer.class).list().get(0);
    visit();
    fenced(() -> assertEquals(4, buyer.sales.get(0).id));
    change("UPDATE Sale SET buyer_id = 2 WHERE id = 4");
    fenced(() -> {});
    fenced(() -> assertEquals(List.of(1L), ids(buyer.sales)));
    visit();
    fenced(() -> {});
    sell(5, "paid");
    assertRefused(() -> buyer.sales.clear());
  }

  @Test
  void graphOfAQueryCountsAsItsFetch() {
    var graph = session.createEntityGraph(Buyer.class);
    graph.addAttributeNodes("sales");
    var query = session.createQuery("from Buyer where id = 1", Buyer.class);
    Buyer buyer = query.setHint("jakarta.persistence.loadgraph", graph).getSingleResult();
    visit();
    fenced(() -> assertEquals(List.of(1L, 2L), ids(buyer.sales)));
    sell(4, "paid");
    assertRefused(() -> buyer.sales.size());
  }

  @ParameterizedTest
  @EnumSource
  void completeCollectionGetsNewMembers(Complete load) {
    Buyer buyer = load.load.apply(session);
    assertEquals(List.of(1L, 2L), ids(buyer.sales));
    sell(4, "paid");
    fenced(() -> assertEquals(List.of(1L, 2L, 4L), ids(buyer.sales)));
    sell(5, "paid");
    fenced(() -> assertEquals(List.of(1L, 2L, 4L, 5L), ids(buyer.sales)));
  }

  @Test
  void collectionOfANewEntityGetsNewMembers() {
    var buyer = new Buyer();
    buyer.id = 3;
    fenced(() -> session.persist(buyer));
    change("UPDATE Sale SET buyer_id = 3 WHERE id = 2");
    fenced(() -> assertEquals(List.of(2L), ids(buyer.sales)));
  }

  @ParameterizedTest
  @EnumSource(names = {"BATCH", "SUBSELECT"})
  void loadOfAnotherCollectionDoesNotFillIt(Complete load) {
    Buyer buyer = Filtered.WHERE.load.apply(session);
    fenced(() -> load.load.apply(session));
    assertRefused(() -> buyer.sales.size());
  }

  @Test
  void embeddedCollectionIsNotWidened() throws Exception {
    String query = "from Buyer b join fetch b.notes.lines l where l = 'a'";
    Buyer buyer = session.createQuery(query, Buyer.class).getSingleResult();
    fenced(() -> buyer.notes.title = "new");
    assertRefused(() -> buyer.notes.lines.clear());
    assertEquals(2, database.number("SELECT COUNT(*) FROM Buyer_lines"));
  }

  @Test
  void eagerCollectionIsNotWidenedByLaterLoads() {
    String query = "from Shelf s join fetch s.labels l where l = 'a'";
    Shelf shelf = session.createQuery(query, Shelf.class).getSingleResult();
    fenced(() -> session.createQuery("from Shelf", Shelf.class).list());
    fenced(() -> session.find(Card.class, 1L));
    assertRefused(() -> shelf.labels.clear());
  }

  @Test
  void eagerCollectionOfAnAssociatedEntityGetsNewMembers() {
    Shelf shelf = session.find(Card.class, 1L).shelf;
    change("INSERT INTO Shelf_labels (Shelf_id, labels) VALUES (1, 'c')");
    fenced(() -> assertEquals(Set.of("a", "b", "c"), shelf.labels));
  }

  @Test
  void filteredArrayIsRefusedAtTheMark() {
    change("INSERT INTO Shelf_sizes (Shelf_id, sizes_ORDER, sizes) VALUES (1, 0, 1), (1, 1, 2)");
    Shelf whole = session.find(Shelf.class, 1L);
    change("INSERT INTO Shelf_labels (Shelf_id, labels) VALUES (1, 'c')");
    fenced(() -> whole.sizes[1] = 3);
    session.clear();
    String query = "from Shelf s join fetch s.sizes z where z = 1";
    assertEquals(1, session.createQuery(query, Shelf.class).getSingleResult().sizes.length);
    assertRefused(() -> {});
    assertEquals(3, session.find(Shelf.class, 1L).sizes[1]);
  }

  @Test
  void restrictionOfTheMappingIsKept() {
    Buyer buyer = session.find(Buyer.class, 1L);
    assertEquals(List.of(1L), ids(buyer.restricted));
    sell(4, "expired");
    sell(5, "paid");
    fenced(() -> assertEquals(List.of(1L, 4L), ids(buyer.restricted)));
  }

  private Buyer loadWithFilter(boolean isFetched) {
    session.enableFilter("state").setParameter("state", "expired");
    String fetches = isFetched ? "join fetch b.sales left join fetch b.card" : "";
    String query = "from Buyer b " + fetches + " where b.id = 1";
    Buyer buyer = session.createQuery(query, Buyer.class).getSingleResult();
    assertEquals(List.of(1L), ids(buyer.sales));
    return buyer;
  }

  @Test
  void enabledFilterIsKept() {
    Buyer buyer = loadWithFilter(false);
    sell(4, "expired");
    sell(5, "paid");
    fenced(() -> {
      session.disableFilter("state");
      assertEquals(List.of(1L, 4L), ids(buyer.sales));
    });
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void filterOfTheLoadOutlastsItsChange(boolean isFetched) {
    Buyer buyer = loadWithFilter(isFetched);
    session.getEnabledFilter("state").setParameter("state", "paid");
    fenced(() -> assertEquals(List.of(1L), ids(buyer.sales)));
    session.disableFilter("state");
    visit();
    fenced(() -> assertEquals(List.of(1L), ids(buyer.sales)));
    sell(4, "expired");
    assertRefused(() -> buyer.sales.clear());
  }

  @ParameterizedTest
  @ValueSource(strings = {"", "join fetch b.sales"})
  void laterFilterHidesNoLoadedMember(String fetch) {
    String query = "from Buyer b " + fetch + " where b.id = 1";
    Buyer buyer = session.createQuery(query, Buyer.class).getSingleResult();
    assertEquals(2, buyer.sales.size());
    session.enableFilter("state").setParameter("state", "paid");
    visit();
    fenced(() -> assertEquals(List.of(1L, 2L), ids(buyer.sales)));
  }

  @Test
  void unrelatedFilterDoesNotStopAReload() {
    Buyer buyer = session.find(Buyer.class, 2L);
    assertEquals(1, buyer.sales.size());
    session.enableFilter("expiredCards");
    change("UPDATE Sale SET buyer_id = 2 WHERE id = 2");
    fenced(() -> assertEquals(List.of(2L, 3L), ids(buyer.sales)));
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void associationStaysNullWhileItsFilterWouldHideTheTarget(boolean isDisabled) {
    session.enableFilter("expiredCards");
    Buyer buyer = session.createQuery("from Buyer where id = 1", Buyer.class).getSingleResult();
    assertNull(buyer.card);
    if (isDisabled) {
      session.disableFilter("expiredCards");
    }
    fenced(() -> assertNull(buyer.card));
    visit();
    fenced(() -> assertNull(buyer.card));
    fenced(() -> assertNull(buyer.card));
    change("UPDATE Card SET state = 'expired'");
    fenced(() -> assertNotNull(buyer.card));
  }

  @Test
  void associationWithoutAFilterGetsItsNewTarget() {
    Buyer buyer = session.createQuery("from Buyer where id = 2", Buyer.class).getSingleResult();
    change("UPDATE Card SET holder_id = 2");
    fenced(() -> assertNotNull(buyer.card));
  }
}
