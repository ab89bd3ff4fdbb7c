package fencepost.stacks.tests;

import static fencepost.stacks.tests.Database.token;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.guard.JpaGuard;
import fencepost.guard.TransactionMisuseException;
import fencepost.stacks.tests.Customers.Part;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.IntConsumer;
import org.hibernate.Hibernate;
import org.hibernate.Session;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.EnumSource;

/** What a mark does to each kind of attribute that the session has read before. */
@Timeout(120)
class JpaReloadTest {
  private static Customers customers;
  private Session session;
  private Customer customer;

  @BeforeAll
  static void create() throws Exception {
    customers = new Customers("postgresql");
  }

  @AfterAll
  static void drop() {
    customers.close();
  }

  @BeforeEach
  void open() {
    customers.reset();
    session = customers.sessions().openSession();
    customer = session.find(Customer.class, 0L);
  }

  @AfterEach
  void close() {
    if (session.getTransaction().isActive()) {
      session.getTransaction().rollback();
    }
    session.close();
  }

  private void fenced(String resource, Runnable block) {
    new JpaGuard().fenced(session, token(resource, 1), block::run);
  }

  private static void assertRefused(String advice, Executable code) {
    String message = assertThrows(TransactionMisuseException.class, code).getMessage();
    assertTrue(message.contains(advice), message);
  }

  private static void assertChangedTwice(Part part) {
    List<String> stored = customers.rows();
    customers.reset();
    customers.change(0, part, 1);
    customers.change(0, part, 2);
    assertEquals(customers.rows(), stored);
  }

  @ParameterizedTest
  @EnumSource
  void valueStaysUsableIfItsRowIsUnchanged(Part part) {
    IntConsumer held = part.take(customer);
    session.beginTransaction();
    fenced("a", () -> held.accept(1));
    fenced("b", () -> held.accept(2));
    session.getTransaction().commit();
    assertChangedTwice(part);
  }

  @ParameterizedTest
  @EnumSource
  void blockSeesTheChangeOfAnotherHolder(Part part) {
    part.take(customer);
    customers.change(0, part, 1);
    fenced("a", () -> part.take(customer).accept(2));
    assertChangedTwice(part);
  }

  @ParameterizedTest
  @EnumSource(mode = EnumSource.Mode.EXCLUDE, names = "NUMBER")
  void changeToAReplacedValueIsRefusedAlsoInALaterTransaction(Part part) {
    IntConsumer held = part.take(customer);
    customers.change(0, part, 1);
    fenced("a", () -> {});
    assertRefused("get it from its entity", () -> fenced("a", () -> held.accept(1)));
  }

  @ParameterizedTest
  @EnumSource
  void changeBeforeTheFirstMarkIsRefused(Part part) {
    part.take(customer).accept(1);
    assertRefused("unsaved changes", () -> fenced("a", () -> {}));
  }

  @ParameterizedTest
  @EnumSource
  void changeToAnOutdatedRowIsRefusedAtAFurtherMark(Part part) {
    session.beginTransaction();
    fenced("a", () -> part.take(customer).accept(1));
    customers.change(0, part, 2);
    assertRefused("unsaved changes", () -> fenced("b", () -> {}));
  }

  @ParameterizedTest
  @EnumSource
  void reloadAtAFurtherMarkKeepsChangesToOtherRows(Part part) {
    Customer second = session.find(Customer.class, 1L);
    session.beginTransaction();
    fenced("a", () -> part.take(customer).accept(1));
    customers.change(1, Part.NUMBER, 5);
    fenced("b", () -> second.visits -= 5);
    fenced("a", () -> part.take(customer).accept(2));
    session.getTransaction().commit();
    assertChangedTwice(part);
  }

  @ParameterizedTest
  @CsvSource({
    "NUMBER, SET",
    "JSON_MAP, CHILDREN",
    "SET, NUMBER",
    "CHILDREN, NUMBER",
    "CHILD, NUMBER",
    "NUMBER, CHILD",
    "ELEMENT, MAP"
  })
  void reloadKeepsChangesToOtherRowsOfTheSameEntity(Part ours, Part theirs) {
    theirs.take(customer);
    session.beginTransaction();
    fenced("a", () -> ours.take(customer).accept(1));
    customers.change(0, theirs, 2);
    fenced("b", () -> theirs.take(customer).accept(3));
    session.getTransaction().commit();

    List<String> stored = customers.rows();
    customers.reset();
    customers.change(0, ours, 1);
    customers.change(0, theirs, 2);
    customers.change(0, theirs, 3);
    assertEquals(customers.rows(), stored);
  }

  @Test
  void changeToAValueThatHibernateCannotCopyIsRefused() {
    customer.extra.uncopied.text = "new";
    assertRefused("unsaved changes", () -> fenced("a", () -> {}));
    Customer.Note held = session.find(Customer.class, 0L).extra.uncopied;
    customers.change(0, Part.NUMBER, 1);
    assertRefused("get it from its entity", () -> fenced("a", () -> held.text = "new"));
  }

  @Test
  void replacedValueCanBeAssignedAgain() {
    Customer.Address address = customer.address;
    Map<String, String> settings = customer.settings;
    customers.change(0, Part.NUMBER, 1);
    fenced(
        "a",
        () -> {
          address.city = "new";
          customer.address = address;
          settings.put("plan", "new");
          customer.settings = new HashMap<>(settings);
        });
    session.refresh(customer);
    assertEquals("new", customer.address.city);
    assertEquals("new", customer.settings.get("plan"));
  }

  @Test
  void lazyCollectionStaysUnloadedAndForgetsItsSize() {
    assertEquals(2, Hibernate.size(customer.invoices));
    customers.change(0, Part.CHILDREN, 1);
    fenced("a", () -> assertEquals(3, Hibernate.size(customer.invoices)));
    assertFalse(Hibernate.isInitialized(customer.invoices));
  }
}
