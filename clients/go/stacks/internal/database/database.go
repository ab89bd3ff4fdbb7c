// Package database translates the URLs of the tests for the drivers of database/sql.
package database

import (
	"database/sql"
	"fmt"
	"net/url"
)

// Open returns a pool, and the scheme of the URL. The caller imports the driver that is registered
// under that name.
func Open(address string) (db *sql.DB, scheme string, err error) {
	u, err := url.Parse(address)
	if err != nil {
		return nil, "", err
	}
	var source string
	switch u.Scheme {
	case "postgres":
		source = address + "?sslmode=disable"
	case "mysql":
		source = fmt.Sprintf("%s@tcp(%s)%s?parseTime=true&%s", u.User, u.Host, u.Path, u.RawQuery)
	case "sqlite":
		source = u.Path + "?_pragma=busy_timeout(60000)"
	}
	db, err = sql.Open(u.Scheme, source)
	return db, u.Scheme, err
}
