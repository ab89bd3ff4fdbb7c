package fencepost.stacks.tests;

import jakarta.persistence.CascadeType;
import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.OneToMany;
import jakarta.persistence.Table;
import java.util.ArrayList;
import java.util.List;

@Entity(name = "Account")
@Table(name = "accounts")
class Account {
  @Id long id;
  long balance;

  @OneToMany(mappedBy = "account", cascade = CascadeType.ALL, orphanRemoval = true)
  List<Entry> entries = new ArrayList<>();

  // A proxy needs methods.
  List<Entry> entries() {
    return entries;
  }

  void add(long amount) {
    balance += amount;
  }
}
