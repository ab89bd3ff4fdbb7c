package fencepost.stacks;

import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.Id;
import jakarta.persistence.Table;

/** Reads and writes through an EntityManager. */
abstract class OrmStack implements Stack {
  EntityManager entityManager;
  private Account account;

  @Entity
  @Table(name = "accounts")
  static class Account {
    @Id long id;
    long balance;
  }

  @Entity
  @Table(name = "entries")
  static class Entry {
    @Id long id;
  }

  OrmStack(EntityManager entityManager) {
    this.entityManager = entityManager;
  }

  @Override
  public long read() {
    account = entityManager.find(Account.class, 1L);
    return account.balance;
  }

  @Override
  public void save(long balance) {
    account.balance = balance;
    account = entityManager.merge(account);
  }

  @Override
  public void insert(long id) {
    var entry = new Entry();
    entry.id = id;
    entityManager.persist(entry);
  }
}
