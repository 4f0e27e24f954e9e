package disk

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// sectorBytes is the unit of the kernel's counters, whatever the device's sector size is.
const sectorBytes = 512

// Written returns the bytes that the devices of some directories have been sent since they appeared, by any process. A
// process's own counter would omit the file system's journal, and count a whole unit of the page cache for each small sync.
// Written fails if a directory is not on a block device, or the system is not Linux.
func Written(dirs ...string) (bytes int64, err error) {
	counted := map[uint64]bool{}
	for _, dir := range dirs {
		var info unix.Stat_t
		if err := unix.Stat(dir, &info); err != nil {
			return 0, &os.PathError{Op: "stat", Path: dir, Err: err}
		}
		device := uint64(info.Dev)
		if counted[device] {
			continue
		}
		counted[device] = true
		counters, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(device), unix.Minor(device)))
		if err != nil {
			return 0, err
		}
		n, err := parseWritten(string(counters))
		if err != nil {
			return 0, err
		}
		bytes += n
	}
	return bytes, nil
}

// parseWritten returns the written bytes in the counters of a device, whose seventh field counts sectors.
func parseWritten(counters string) (int64, error) {
	const written = 6
	fields := strings.Fields(counters)
	if len(fields) <= written {
		return 0, fmt.Errorf("the counters of the device are too short: %q", counters)
	}
	sectors, err := strconv.ParseInt(fields[written], 10, 64)
	return sectors * sectorBytes, err
}
