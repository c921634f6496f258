package timetext

import (
	"errors"
	"testing"
	"time"
)

func TestParse(t *testing.T) {
	want := time.Date(2027, 1, 31, 9, 30, 0, 0, time.UTC)
	shanghai := time.FixedZone("CST", 8*60*60)
	for _, text := range []string{
		Format(want.Add(999 * time.Millisecond)), want.String(), want.In(shanghai).String(),
		"2027-01-31t09:30:00z", "2027-01-31 09:30:00 UTC", "2027/1/31 9:30 gmt", "2027-01-31T17:30:00+0800",
		" 2027-01-31\u00a017:30:00 +08:00\r\n", "2027-01-31 17:30:00,000+08", "2027-01-31 15:00 UTC+05:30", "2027-01-31 06:00:00 -0330",
	} {
		if got, err := Parse(text, nil); err != nil || !got.Equal(want) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	if got, err := Parse("2027-01-31 17:30", shanghai); err != nil || !got.Equal(want) {
		t.Errorf("in the fallback zone: %v, %v", got, err)
	}
	for _, text := range []string{"2027-01-31", "2027-01-31 17:30:00.5"} {
		if _, err := Parse(text, nil); !errors.Is(err, ErrNoZone) {
			t.Errorf("%q: %v", text, err)
		}
	}
	for _, text := range []string{
		"", "2027-01-31 17:30:00 CST", "2027-01-31 5:30 PM", "01/02/2027 09:30Z", "2027-02-30 09:30", "2027-01-31 09:30+99", "2027-01-31-05",
	} {
		if got, err := Parse(text, shanghai); err == nil {
			t.Errorf("%q was read as %v", text, got)
		}
	}
}
