// Package postgres connects the examples to their database.
package postgres

import (
	"database/sql"
	"errors"
	"net/url"
	"os"

	_ "github.com/lib/pq"
)

// Open returns a pool for DATABASE_URL.
func Open() (*sql.DB, error) {
	address, err := url.Parse(os.Getenv("DATABASE_URL"))
	if err != nil || address.Scheme == "" {
		return nil, errors.New("set DATABASE_URL, for example to postgres://user@127.0.0.1:5432/db")
	}
	if query := address.Query(); !query.Has("sslmode") && os.Getenv("PGSSLMODE") == "" {
		query.Set("sslmode", "prefer") // The default of psql. This driver would require TLS.
		address.RawQuery = query.Encode()
	}
	db, err := sql.Open("postgres", address.String())
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(8)
	db.SetMaxIdleConns(8)
	return db, nil
}
