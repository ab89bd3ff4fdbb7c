package fencepost.stacks.tests;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.JoinColumn;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.Table;

@Entity(name = "Entry")
@Table(name = "entries")
class Entry {
  @Id long id;

  @ManyToOne
  @JoinColumn(name = "account_id")
  Account account;

  static Entry of(long id, Account account) {
    var entry = new Entry();
    entry.id = id;
    entry.account = account;
    return entry;
  }
}
