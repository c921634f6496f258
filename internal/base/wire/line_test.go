package wire

import "testing"

func TestChecksumOfALine(t *testing.T) {
	made := AppendChecksum([]byte(`{"a":1}`))
	if line, ok := VerifyChecksum(made); !ok || string(line) != `{"a":1}` {
		t.Errorf("%q, %v", line, ok)
	}
	for i := range made {
		damaged := append([]byte(nil), made...)
		damaged[i] ^= 1
		if _, ok := VerifyChecksum(damaged); ok {
			t.Errorf("byte %d may be another one", i)
		}
		if _, ok := VerifyChecksum(made[:i]); ok {
			t.Errorf("%d bytes are enough", i)
		}
	}
	if _, ok := VerifyChecksum(append(made, '\n')); ok {
		t.Error("more may follow")
	}
}
