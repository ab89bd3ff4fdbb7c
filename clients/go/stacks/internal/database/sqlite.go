//go:build sqlite

package database

import _ "modernc.org/sqlite" // It is behind a build tag because it takes long to compile.
