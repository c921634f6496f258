package redis

import (
	"slices"

	"github.com/distributedcache/cache"
)

// The commands of different callers can share a transaction if they have the same roles. Each still acts with its own
// session, so the cache checks and audits it. That needs help for a collection, which is read and written only once.

// actFor makes the connection of the next command the one that acts.
func (t *txn) actFor(c *conn) {
	t.memory = &c.work
	if c.caller == t.actor.caller {
		return
	}
	for key, o := range t.collections {
		if o.noteWriter(t.actor) {
			t.remove(cache.K(key, "")) // it stands for the change, until closeCollection replaces it
		}
	}
	t.actAs(c)
}

func (t *txn) actAs(c *conn) {
	if c.caller != t.actor.caller {
		t.actor, t.session = c, c.session
		t.fail(t.r.(*cache.Tx).As(c.session)) // a group always has a transaction, even if it only reads
	}
}

// noteWriter reports whether the collection has changed since the last call, and then makes c its writer.
func (o *opened) noteWriter(c *conn) bool {
	state := revision{o.Collection, o.Edits()}
	changed := state != o.noted
	if changed {
		o.noted, o.writer = state, c
	}
	return changed
}

// readAgain reads the header of an open collection for a caller that has not read it.
func (t *txn) readAgain(o *opened) {
	if t.actor != nil && o.reader.caller != t.actor.caller {
		o.reader = t.actor
		t.lookup(o.header.Key)
	}
}

// rolesOf returns what sessions must have in common to share a transaction.
func rolesOf(session *cache.Session) string {
	var joined []byte
	for _, role := range slices.Sorted(slices.Values(session.Principal().Roles)) {
		joined = appendField(joined, []byte(role))
	}
	return string(joined)
}
