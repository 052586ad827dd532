package pebbledb

import "github.com/cockroachdb/pebble/v2"

// Handle holds a database without referring to Pebble's types. The compiler instantiates every generic type that an imported type refers
// to, so a field of type *pebble.DB costs each package that imports its owner about a second. Methods that return those types would too.
type Handle struct{ db, options any }

// NewHandle wraps a database and the options with which it was opened.
func NewHandle(db *pebble.DB, options *pebble.Options) Handle { return Handle{db, options} }

// DB returns the database.
func DB(h Handle) *pebble.DB { return h.db.(*pebble.DB) }

// Options returns the options.
func Options(h Handle) *pebble.Options { return h.options.(*pebble.Options) }
