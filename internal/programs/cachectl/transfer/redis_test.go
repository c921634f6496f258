package transfer

import (
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"
)

// fieldTTLConn answers HPTTL, which the redis-server of the end-to-end test may be too old to have.
type fieldTTLConn struct {
	redis.Conn
	ttls []any
}

func (c fieldTTLConn) Do(string, ...any) (any, error) { return c.ttls, nil }

func TestHashFieldsExpireWithTheEarlierTTL(t *testing.T) {
	got, start := map[string]time.Duration{}, time.Now()
	r := &redisReader{
		conn: fieldTTLConn{ttls: []any{int64(ttlNone), int64(ttlGone), time.Hour.Milliseconds(), 9 * time.Hour.Milliseconds()}},
		yield: func(row Row, _ error) bool {
			got[row.Key.Secondary] = row.ExpiresAt.Sub(start).Round(time.Hour)
			return true
		},
	}
	err := r.copyFields("h", []string{"plain", "", "gone", "", "early", "", "late", ""}, start.Add(5*time.Hour))
	if err != nil || len(got) != 3 || got["plain"] != 5*time.Hour || got["early"] != time.Hour || got["late"] != 5*time.Hour {
		t.Errorf("%v, error %v", got, err)
	}
}
