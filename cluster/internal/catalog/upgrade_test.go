package catalog

import "testing"

const goldenUpgrade = "\x01\x05"

func TestUpgradeGoldenBytes(t *testing.T) {
	got, err := decodeUpgrade([]byte(goldenUpgrade))
	if err != nil || got != 5 || string(encodeUpgrade(5)) != goldenUpgrade {
		t.Errorf("decoded %d, %v, encoded %q", got, err, encodeUpgrade(5))
	}
	for _, bad := range []string{"", "\x01", "\x02\x05", "\x01\x05\x00", "\x01\xff\xff\xff\xff\x7f"} {
		if _, err := decodeUpgrade([]byte(bad)); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
}

func FuzzUpgrade(f *testing.F) {
	f.Add([]byte(goldenUpgrade))
	f.Fuzz(func(t *testing.T, record []byte) {
		format, err := decodeUpgrade(record)
		if err != nil {
			return
		}
		if again, err := decodeUpgrade(encodeUpgrade(format)); err != nil || again != format {
			t.Errorf("format %d came back as %d, %v", format, again, err)
		}
	})
}
