package fencepost.stacks.tests;

import static fencepost.stacks.tests.Database.token;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;

import fencepost.guard.JpaGuard;
import jakarta.persistence.Column;
import jakarta.persistence.ElementCollection;
import jakarta.persistence.Embeddable;
import jakarta.persistence.Embedded;
import jakarta.persistence.EmbeddedId;
import jakarta.persistence.Entity;
import jakarta.persistence.FetchType;
import jakarta.persistence.Id;
import jakarta.persistence.Inheritance;
import jakarta.persistence.InheritanceType;
import jakarta.persistence.JoinColumn;
import jakarta.persistence.ManyToMany;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.OneToOne;
import jakarta.persistence.OrderColumn;
import jakarta.persistence.PersistenceException;
import java.io.Serializable;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;
import org.hibernate.Session;
import org.hibernate.SessionFactory;
import org.hibernate.annotations.Immutable;
import org.hibernate.annotations.JdbcTypeCode;
import org.hibernate.annotations.SQLRestriction;
import org.hibernate.cfg.Configuration;
import org.hibernate.type.SqlTypes;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** The guard compares rarer mappings with the database too. */
@Timeout(120)
class JpaMappingsTest {
  private SessionFactory factory;
  private Session session;
  private Shop shop;

  @Embeddable
  record Code(long major, long minor) implements Serializable {}

  @Embeddable
  static class Contact {
    String name = "old";

    @ElementCollection Set<String> phones = new HashSet<>(Set.of("1"));
  }

  @Entity(name = "Shop")
  @SQLRestriction("sales >= 0")
  static class Shop {
    @Id long id;
    long sales;

    @Column(unique = true)
    String label = "a";

    @Embedded Contact contact = new Contact();
    @Embedded Code code = new Code(1, 2);
    @ElementCollection @OrderColumn int[] hours = {9, 17};

    @OneToOne(mappedBy = "shop")
    Keeper keeper;

    @ManyToMany Set<Keeper> visitors = new HashSet<>();
    @ElementCollection Map<Shop, Long> debts = new HashMap<>();
    @ElementCollection @Immutable Set<Code> permits = new HashSet<>(Set.of(new Code(3, 4)));

    @JdbcTypeCode(SqlTypes.JSON)
    List<Customer.Profile> profiles = List.of(new Customer.Profile());
  }

  @Entity(name = "Keeper")
  @Inheritance(strategy = InheritanceType.JOINED)
  static class Keeper {
    @EmbeddedId Code id = new Code(1, 1);

    @OneToOne(fetch = FetchType.LAZY)
    Shop shop;

    @ManyToOne
    @JoinColumn(referencedColumnName = "label")
    Shop favourite;
  }

  @Entity(name = "Owner")
  static class Owner extends Keeper {
    long shares;
  }

  @BeforeEach
  void open() throws Exception {
    var configuration =
        new Configuration()
            .setProperty("jakarta.persistence.jdbc.url", Database.create("postgresql").url())
            .setProperty("hibernate.hbm2ddl.auto", "create-only");
    List.of(Shop.class, Keeper.class, Owner.class).forEach(configuration::addAnnotatedClass);
    factory = configuration.buildSessionFactory();
    factory.inTransaction(other -> {
      var created = new Shop();
      var owner = new Owner();
      owner.shop = created;
      owner.favourite = created;
      other.persist(created);
      other.persist(owner);
      created.visitors.add(owner);
      created.debts.put(created, 1L);
    });
    session = factory.openSession();
    shop = session.find(Shop.class, 0L);
    assertEquals(3, shop.visitors.size() + shop.debts.size() + shop.permits.size());
    assertEquals(1, shop.contact.phones.size());
  }

  @AfterEach
  void close() {
    session.close();
    factory.close();
  }

  private void commit(Consumer<Shop> code) {
    factory.inTransaction(other -> code.accept(other.find(Shop.class, 0L)));
  }

  private void fenced(Runnable block) {
    new JpaGuard().fenced(session, token(1), block::run);
  }

  @Test
  void unchangedEntityIsNotRefreshed() {
    Contact contact = shop.contact;
    fenced(() -> assertSame(contact, shop.contact));
  }

  @Test
  void eachChangeIsSeen() {
    commit(other -> other.contact.phones.add("2"));
    fenced(() -> assertEquals(2, shop.contact.phones.size()));
    commit(other -> other.hours[0] = 8);
    fenced(() -> assertEquals(8, shop.hours[0]));
    commit(other -> ((Owner) other.keeper).shares = 5);
    fenced(() -> assertEquals(5, ((Owner) shop.keeper).shares));
    commit(other -> other.keeper.shop = null);
    fenced(() -> assertSame(null, shop.keeper));
    commit(other -> other.sales = -1);
    assertThrows(PersistenceException.class, () -> fenced(() -> {}));
  }
}
