//go:build unix && !linux

package manual

import "fmt"

// smallDisk mounts nothing, so the disk of node2 does not get full.
func smallDisk(string) (unmount func(), err error) {
	fmt.Println("LEFT OUT: the full disk, as a small one can be mounted only on Linux")
	return func() {}, nil
}
