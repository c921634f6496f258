//go:build linux && cgo

package diskio

import (
	"bufio"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// The memory into which an engine writes is advised to have huge pages.
func TestMemTablesHaveHugePages(t *testing.T) {
	_, err := os.Stat("/sys/kernel/mm/transparent_hugepage")
	system := err == nil // has huge pages
	const memTable, valueBytes = 16 << 20, 4 << 10
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem(), MemTableSize: memTable, Logger: quiet{t}})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	var huge HugePages
	huge.Watch(db, memTable)
	memTables := 0
	for i := range 6 * memTable / valueBytes {
		b := db.NewBatch()
		if err := b.Set(fmt.Appendf(nil, "%08d", i), make([]byte, valueBytes), nil); err != nil {
			t.Fatal(err)
		}
		if err := db.Apply(b, pebble.NoSync); err != nil {
			t.Fatal(err)
		}
		before := huge.began
		huge.Wrote(b)
		if huge.began != before && i > 3*memTable/valueBytes {
			memTables++
			if flags := flagsOf(t, huge.first+memTable/2); system && !strings.Contains(flags, " hg") {
				t.Errorf("the middle of the memtable after %x has the flags%s", huge.first, flags)
			}
		}
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if memTables < 2 || memTables > 3 {
		t.Errorf("%d of the last three memtables were found", memTables)
	}
}

// Only memory of the memtable is advised, also if some writes end late.
func TestHugePagesStayInTheMemTable(t *testing.T) {
	const size, valueBytes = 64 << 20, 1 << 10
	h := HugePages{size: size}
	written, advised, late := int64(0), uintptr(0), uintptr(0)
	arena := uintptr(1 << 40)
	for n, bytes := 0, uintptr(256<<10); n < 20; n++ {
		arena -= bytes
		for at := arena; at < arena+bytes; at += 2 * valueBytes {
			written += valueBytes
			if written < h.seen+size/samplesPerMemTable {
				continue
			}
			place := at
			if at < arena+bytes/32 && late != 0 {
				place = late // of the memtable before
			}
			start, end := h.noteAddress(place, written)
			if start < end {
				advised += end - start
				if start < arena || end > arena+bytes {
					t.Errorf("memtable %d is at %x to %x, and %x to %x are advised", n, arena, arena+bytes, start, end)
				}
			}
		}
		late = arena + bytes - valueBytes
		bytes = min(2*bytes, size)
	}
	if advised < 10*size/2 {
		t.Errorf("%d MiB are advised", advised>>20)
	}
}

// flagsOf returns the flags that the system has for a place in memory.
func flagsOf(t *testing.T, at uintptr) string {
	f, err := os.Open("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	inside := false
	for lines := bufio.NewScanner(f); lines.Scan(); {
		var from, to uintptr
		if _, err := fmt.Sscanf(lines.Text(), "%x-%x ", &from, &to); err == nil {
			inside = from <= at && at < to
		}
		if flags, ok := strings.CutPrefix(lines.Text(), "VmFlags:"); ok && inside {
			return flags
		}
	}
	t.Fatalf("%x is in no mapping", at)
	return ""
}
