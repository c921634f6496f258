package loadgen

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// bytesWritten returns how much has been written to the block device of dir, or 0 if it has none. The counters of a process
// would overstate that, because they count a whole folio of the page cache for each small synced append.
func bytesWritten(dir string) int64 {
	const sectorsField, sectorBytes = 6, 512
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil {
		return 0
	}
	stat, _ := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(st.Dev), unix.Minor(st.Dev)))
	fields := strings.Fields(string(stat))
	if len(fields) <= sectorsField {
		return 0
	}
	sectors, _ := strconv.ParseInt(fields[sectorsField], 10, 64)
	return sectors * sectorBytes
}
