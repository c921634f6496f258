package replication

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// Require makes the commit fail with base.ErrVersionMismatch unless a key then meets a condition. It replaces an earlier
// condition for the key. The key is not read, so its writers cause no conflict, and no claim makes them wait.
func (tx *Tx) Require(key base.Key, cond base.Cond) error {
	if err := tx.usable(); err != nil {
		return err
	}
	if tx.readOnly {
		return errReadOnly
	}
	check := base.Write{Kind: base.WriteCheck, Key: key, Cond: cond}
	if err := mayWrite(tx.guard, &check); err != nil {
		tx.unrecorded = err
		return err
	}
	tx.required = slices.DeleteFunc(tx.required, func(w base.Write) bool { return w.Key == key })
	tx.required = append(tx.required, check)
	return nil
}

// bufferRequired appends the checks of Require to the writes, if there are any.
func (tx *Tx) bufferRequired() error {
	if len(tx.writes) == 0 {
		return nil
	}
	for _, check := range tx.required {
		if _, err := tx.buffer(check); err != nil {
			return err
		}
	}
	return nil
}
