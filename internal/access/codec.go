package access

import (
	"encoding/hex"
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// recordVersion is the first byte of each record.
const recordVersion = 1

// encodeRole returns the record of a role: recordVersion, the name, the number of rules, and then for each rule of storedRules the
// start and end of its range and the allowed and denied permissions.
func encodeRole(r *Role) []byte {
	rules := storedRules(r.Rules)
	buf := wire.AppendString([]byte{recordVersion}, r.Name)
	buf = wire.AppendUvarint(buf, uint64(len(rules)))
	for i := range rules {
		rule := &rules[i]
		for _, key := range []base.Key{rule.Range.Start, rule.Range.End} {
			buf = wire.AppendString(wire.AppendString(buf, key.Primary), key.Secondary)
		}
		buf = append(buf, byte(rule.Allow), byte(rule.Deny))
	}
	return buf
}

func decodeRole(buf []byte) (role Role, err error) {
	r, err := openRecord("role", buf)
	if err != nil {
		return Role{}, err
	}
	role.Name = r.String(MaxNameBytes)
	for range r.Count(MaxRules, 6) {
		role.Rules = append(role.Rules, Rule{
			Range: base.Range{Start: readBound(r), End: readBound(r)}, Allow: Access(r.Byte()), Deny: Access(r.Byte()),
		})
	}
	if err := closeRecord("role", r); err != nil {
		return Role{}, err
	}
	for _, rule := range role.Rules {
		if later := (rule.Allow | rule.Deny) &^ firstRights; later != 0 {
			return Role{}, corruptf("permission %v has an invalid encoding", later)
		}
	}
	role.Rules = loadedRules(role.Rules)
	if err := role.validate(); err != nil {
		return Role{}, corruptf("%v", err)
	}
	return role, nil
}

// readBound reads the start or end of a range, whose parts may be one byte longer than those of a key.
func readBound(r *wire.Reader) base.Key {
	return base.Key{Primary: r.String(base.MaxPrimaryBytes + 1), Secondary: r.String(base.MaxSecondaryBytes + 1)}
}

// encodeToken returns the record of a token: recordVersion, the ID, the subject, the number and names of the roles, the times of
// creation and expiry in microseconds since the Unix epoch, and the hash of the secret.
func encodeToken(t *tokenRecord) []byte {
	buf := wire.AppendString([]byte{recordVersion}, t.ID)
	buf = wire.AppendString(buf, t.Subject)
	buf = wire.AppendUvarint(buf, uint64(len(t.Roles)))
	for _, name := range t.Roles {
		buf = wire.AppendString(buf, name)
	}
	buf = wire.AppendUvarint(buf, uint64(base.VersionAt(t.Created)))
	buf = wire.AppendUvarint(buf, uint64(base.VersionAt(t.Expires)))
	return append(buf, t.hash[:]...)
}

func decodeToken(buf []byte) (t tokenRecord, err error) {
	r, err := openRecord("token", buf)
	if err != nil {
		return tokenRecord{}, err
	}
	t.ID, t.Subject = r.String(idDigits), r.String(MaxNameBytes)
	for range r.Count(MaxTokenRoles, 1) {
		t.Roles = append(t.Roles, r.String(MaxNameBytes))
	}
	created, expires := r.Uvarint(), r.Uvarint()
	r.Fixed(t.hash[:])
	if id, err := hex.DecodeString(t.ID); r.Err() == nil && (err != nil || len(id) != idDigits/2 || !isPrintable(t.Subject) ||
		created > uint64(base.PendingVersion) || expires > uint64(base.PendingVersion)) {
		r.Fail("invalid token record")
	}
	t.Created, t.Expires = base.Version(created).Time(), base.Version(expires).Time()
	return t, closeRecord("token", r)
}

// openRecord checks the version byte of a record, and returns a reader of the rest. what names the kind of record in errors.
func openRecord(what string, buf []byte) (*wire.Reader, error) {
	r := wire.NewReader(buf)
	switch v := r.Byte(); {
	case r.Err() != nil || v == 0:
		return nil, corruptf("a %s has no version", what)
	case v > recordVersion:
		return nil, invalidf("a newer version wrote a %s (format %d, this version supports up to %d); upgrade this node", what, v, recordVersion)
	}
	return r, nil
}

func closeRecord(what string, r *wire.Reader) error {
	if err := r.Close(); err != nil {
		return corruptf("%s: %v", what, err)
	}
	return nil
}

func corruptf(format string, args ...any) error {
	return fmt.Errorf("%w: policy: %s", base.ErrCorrupt, fmt.Sprintf(format, args...))
}
