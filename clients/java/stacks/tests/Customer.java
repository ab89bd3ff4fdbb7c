package fencepost.stacks.tests;

import jakarta.persistence.AttributeConverter;
import jakarta.persistence.CascadeType;
import jakarta.persistence.Convert;
import jakarta.persistence.ElementCollection;
import jakarta.persistence.Embeddable;
import jakarta.persistence.Embedded;
import jakarta.persistence.Entity;
import jakarta.persistence.FetchType;
import jakarta.persistence.Id;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.OneToMany;
import jakarta.persistence.OrderBy;
import jakarta.persistence.OrderColumn;
import jakarta.persistence.PostLoad;
import jakarta.persistence.PreUpdate;
import jakarta.persistence.Transient;
import jakarta.persistence.Version;
import java.util.ArrayList;
import java.util.Date;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.hibernate.annotations.Filter;
import org.hibernate.annotations.FilterDef;
import org.hibernate.annotations.JdbcTypeCode;
import org.hibernate.annotations.ParamDef;
import org.hibernate.annotations.TenantId;
import org.hibernate.type.SqlTypes;

/** An entity with each kind of mutable attribute. No class has {@code equals}. */
@Entity(name = "Customer")
@FilterDef(name = "amounts", parameters = @ParamDef(name = "hidden", type = Long.class))
class Customer {
  @Id long id;
  @TenantId String tenant;
  long visits;
  long doubled;
  @Embedded Address address = new Address();
  Date seen = new Date(0);
  byte[] flags = {0};

  @JdbcTypeCode(SqlTypes.JSON)
  Map<String, String> settings = new HashMap<>(Map.of("plan", ""));

  @JdbcTypeCode(SqlTypes.JSON)
  Profile profile = new Profile();

  @Embedded Extra extra = new Extra();

  @Convert(converter = AsText.class)
  Note note = new Note();

  @ElementCollection Set<String> tags = new HashSet<>();
  @ElementCollection Map<String, Integer> counts = new HashMap<>();
  @ElementCollection @OrderColumn List<Address> branches = new ArrayList<>(List.of(new Address()));

  @OneToMany(mappedBy = "customer", cascade = CascadeType.ALL, orphanRemoval = true)
  @OrderBy("id")
  @Filter(name = "amounts", condition = "amount NOT IN (:hidden)")
  List<Invoice> invoices = new ArrayList<>();

  @Embeddable
  static class Address {
    String city = "c";
  }

  @Embeddable
  static class Extra {
    /** Hibernate keeps no copy of it, because a converter has the same class. */
    @JdbcTypeCode(SqlTypes.JSON)
    Note uncopied = new Note();
  }

  static class Profile {
    public String text = "";
  }

  static class Note {
    public String text = "";
  }

  static class AsText implements AttributeConverter<Note, String> {
    @Override
    public String convertToDatabaseColumn(Note note) {
      return note.text;
    }

    @Override
    public Note convertToEntityAttribute(String text) {
      var note = new Note();
      note.text = text;
      return note;
    }
  }

  @Entity(name = "Invoice")
  static class Invoice {
    @Id long id;
    @Version long version;
    long amount;
    @Transient String currency;
    @Embedded Address address = new Address();

    @ManyToOne(fetch = FetchType.LAZY)
    Customer customer;

    @PostLoad
    void loaded() {
      currency = "e";
    }
  }

  @PreUpdate
  void updating() {
    doubled = 2 * visits;
  }

  Invoice invoice(long number, long amount) {
    var invoice = new Invoice();
    invoice.id = number;
    invoice.amount = amount;
    invoice.customer = this;
    return invoice;
  }
}
