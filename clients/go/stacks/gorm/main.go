// This is the stack of GORM. SQLite needs the build tag sqlite.
package main

import (
	"context"
	"log"
	"os"

	"fencepost.invalid/fencepost/guard"
	"fencepost.invalid/stacks/internal/orm"
	"fencepost.invalid/stacks/internal/protocol"
	"gorm.io/gorm"
)

var ctx = context.Background()

type Account struct{ ID, Balance int64 }

type Entry struct{ ID int64 }

type handle struct {
	db      *gorm.DB
	account *Account // the one that was read last
}

func (h handle) Begin(block func(protocol.Handle) error) error {
	return h.db.Transaction(func(tx *gorm.DB) error { return block(handle{tx, h.account}) })
}

func (h handle) Fenced(fence guard.Fence, block func(protocol.Handle) error) error {
	return guard.FencedGORM(ctx, h.db, fence, func(tx *gorm.DB) error { return block(handle{tx, h.account}) })
}

func (h handle) Raise(fence guard.Fence) error { return guard.RaiseMarkGORM(ctx, h.db, fence) }

func (h handle) Read() (int64, error) {
	err := h.db.First(h.account, 1).Error
	return h.account.Balance, err
}

func (h handle) Save(balance int64) error {
	h.account.Balance = balance
	return h.db.Save(h.account).Error
}

func (h handle) Insert(entry int64) error { return h.db.Create(&Entry{entry}).Error }

func main() {
	db, err := orm.Open(os.Getenv("DATABASE_URL"), gorm.Config{})
	if err != nil {
		log.Fatal(err)
	}
	protocol.Serve(handle{db, new(Account)}, "hidden-savepoints")
}
