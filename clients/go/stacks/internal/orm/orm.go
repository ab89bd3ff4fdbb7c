// Package orm opens the databases of the tests with GORM.
package orm

import (
	"strings"

	"fencepost.invalid/stacks/internal/database"
	"gorm.io/driver/mysql"
	"gorm.io/driver/postgres"
	"gorm.io/driver/sqlite"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"
)

// Dialector returns GORM's driver for a URL. SQLite needs the build tag sqlite.
func Dialector(address string) (gorm.Dialector, error) {
	if strings.HasPrefix(address, "postgres:") {
		return postgres.Open(address), nil
	}
	pool, scheme, err := database.Open(address)
	if scheme == "mysql" {
		return mysql.New(mysql.Config{Conn: pool}), err
	}
	return sqlite.New(sqlite.Config{Conn: pool}), err
}

// Open returns a session that logs nothing.
func Open(address string, config gorm.Config) (*gorm.DB, error) {
	dialector, err := Dialector(address)
	if err != nil {
		return nil, err
	}
	config.Logger = logger.Discard
	return gorm.Open(dialector, &config)
}
