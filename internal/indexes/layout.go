package indexes

import (
	"crypto/sha256"
	"strings"

	"github.com/distributedcache/cache/internal/base"
)

// The keys of a table, in layout versions 1 and 2. Each primary starts with a head: base.TablePrefix, one of the kind bytes below,
// and the Tuple of the table's two prefixes. "|" is concatenation.
//
//	               primary                        secondary                     value
//	record         head                           empty                         see record
//	checkpoint     head                           "build" or "repair"           see checkpoint
//	declaration    head of the checkpoints        "declared/" | index name      see declaration
//	update job     head                           Tuple(job)                    see updateRecord
//	list of a job  head of the jobs               Tuple(job, list, part)        see encodePart
//	unique entry   head | ID | hash(value)        empty                         row
//	ordered entry  head | ID | hash(key.Primary)  Tuple(key.Secondary) | row    empty
//
// "row" is the row's key without the table's prefixes, as Tuple(primary) | secondary. "hash" is the first half of SHA-256(salt |
// text).
const (
	kindCheckpoint = 'c'
	kindEntry      = base.TableEntryKind
	kindRecord     = 'r'
	kindUpdate     = 'u'

	idBytes   = 8
	hashBytes = 16
	saltBytes = 16
)

// indexID is random, so an index that is dropped and built again shares no keys with its predecessor.
type indexID [idBytes]byte

func (r Rows) head(kind byte) string {
	return base.TableHead(kind, r.PrimaryPrefix) + base.Tuple(r.SecondaryPrefix)
}

func (r Rows) recordKey() base.Key { return base.K(r.head(kindRecord), "") }

func (r Rows) checkpointKey(job string) base.Key { return base.K(r.head(kindCheckpoint), job) }

// entryPrefix returns the common prefix of the primaries of an index's entries.
func (r Rows) entryPrefix(id indexID) string { return r.head(kindEntry) + string(id[:]) }

// entries returns the range of the entries of all indexes.
func (r Rows) entries() base.Range { return base.PrimaryPrefix(r.head(kindEntry)) }

const (
	recordPrefix     = base.TablePrefix + string(kindRecord)
	checkpointPrefix = base.TablePrefix + string(kindCheckpoint)
)

// rowsOfRecord is the inverse of Rows.recordKey.
func rowsOfRecord(key base.Key) (_ Rows, ok bool) {
	primary, rest, _ := base.CutTupleString(strings.TrimPrefix(key.Primary, recordPrefix))
	secondary, _, _ := base.CutTupleString(rest)
	rows := Rows{PrimaryPrefix: primary, SecondaryPrefix: secondary}
	return rows, primary != "" && rows.recordKey() == key
}

// encodeRow returns the key of a row as entries store it. The result sorts as the key does.
func (r Rows) encodeRow(key base.Key) string {
	return base.Tuple(key.Primary[len(r.PrimaryPrefix):]) + key.Secondary[len(r.SecondaryPrefix):]
}

// decodeRow is the inverse of encodeRow. Even for a forged or corrupt entry, the result has the prefixes of this table.
func (r Rows) decodeRow(encoded string) (_ base.Key, ok bool) {
	primary, secondary, ok := base.CutTupleString(encoded)
	key := base.K(r.PrimaryPrefix+primary, r.SecondaryPrefix+secondary)
	return key, ok && key.Validate() == nil
}

// decodeOrdered splits the secondary of an ordered entry into the secondary of the index key (position) and the key of the row.
func (r Rows) decodeOrdered(secondary string) (position string, row base.Key, ok bool) {
	position, rest, ok := base.CutTupleString(secondary)
	if !ok {
		return "", base.Key{}, false
	}
	row, ok = r.decodeRow(rest)
	return position, row, ok
}

// hashedPrimary returns the primary of the entries for a unique value, or for the primary of an ordered key.
func hashedPrimary(entryPrefix string, salt *[saltBytes]byte, text string) string {
	var buf [128]byte
	sum := sha256.Sum256(append(append(buf[:0], salt[:]...), text...))
	return entryPrefix + string(sum[:hashBytes])
}
