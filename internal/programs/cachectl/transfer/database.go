package transfer

import (
	"fmt"
	"iter"
)

// Databases is the number of databases that a server offers over the Redis protocol.
const Databases = 16

// Database returns the number of the database that the address selects.
func (a RedisAddress) Database() int { return a.db }

// IntoDatabase gives rows the keys under which the Redis protocol serves a database.
func IntoDatabase(rows iter.Seq2[Row, error], database int) iter.Seq2[Row, error] {
	if database == 0 {
		return rows
	}
	prefix := fmt.Sprintf("_redisdb/%d/", database)
	return func(yield func(Row, error) bool) {
		for row, err := range rows {
			row.Key.Primary = prefix + row.Key.Primary
			if !yield(row, err) {
				return
			}
		}
	}
}
