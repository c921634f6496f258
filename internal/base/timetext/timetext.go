// Package timetext formats times for people and parses the times that they type or paste. Parse accepts what Format
// returns, in any time zone. The package has no state.
package timetext

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// ErrNoZone is the error of a valid time that lacks a zone.
var ErrNoZone = errors.New("the time has no zone")

var errNotATime = errors.New("not a time")

// Format returns the local time with its offset, in RFC 3339 format and rounded down to the second.
func Format(t time.Time) string { return t.Local().Format(time.RFC3339) }

const (
	datePattern  = `(\d{4})[-/](\d\d?)[-/](\d\d?)`
	clockPattern = `(\d\d?:\d\d)(:\d\d(?:[.,]\d+)?)?`
	// An abbreviation such as CST is ambiguous, so it may only follow an offset, as it does in the output of Go.
	zonePattern = `(Z|UTC|GMT|(?:UTC|GMT)?([-+]\d\d)(?::?(\d\d))?(?: [A-Z]{3,5})?)`
)

// Parse reads a time that starts with the year, such as 2027-01-31T09:30:00Z, 2027-01-31 17:30:00 +0800 or
// 2027/1/31 9:30 UTC. A time or date without a zone is interpreted in fallback. If fallback is nil, Parse returns ErrNoZone for it.
func Parse(text string, fallback *time.Location) (time.Time, error) {
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		return t, nil
	}
	m := timestamp.FindStringSubmatch(strings.Join(strings.Fields(strings.ToUpper(text)), " "))
	if m == nil {
		return time.Time{}, errNotATime
	}
	const layout = "2006-1-2 15:04:05"
	wall := fmt.Sprintf("%s-%s-%s %s%s", m[1], m[2], m[3], cmp.Or(m[4], "00:00"), cmp.Or(m[5], ":00"))
	zone, hours, minutes := m[6], m[7], m[8]
	if zone != "" {
		return time.Parse(layout+"-0700", wall+cmp.Or(hours, "+00")+cmp.Or(minutes, "00"))
	}
	t, err := time.ParseInLocation(layout, wall, cmp.Or(fallback, time.UTC))
	if err == nil && fallback == nil {
		return time.Time{}, ErrNoZone
	}
	return t, err
}

var timestamp = regexp.MustCompile(`^` + datePattern + `(?:[T ]` + clockPattern + ` ?` + zonePattern + `?)?$`)
