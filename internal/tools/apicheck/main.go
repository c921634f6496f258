// Command apicheck reports changes that break programs which use the promised packages.
//
//	apicheck OLD NEW
//
// OLD and NEW are the source directories of the previous release and of this code. The exit code is 1 if there is such a change.
// It is a module of its own, so that users do not depend on apidiff.
package main

import (
	"fmt"
	"os"
)

// promised lists the packages that the README promises. The types that they expose are checked too, wherever they are declared.
func promised() []string {
	return []string{".", "./examples/client", "./examples/resp", "./examples/sessions", "./security", "./security/audit", "./storage/s3"}
}

// intended lists the beginnings of incompatible changes that the upgrade notes state. Empty it after a release.
func intended() []string {
	return []string{
		"cache: ArchiveOptions: old is comparable, new is not",
		"cache: DefaultRequestRetention: value changed",
	}
}

func main() {
	if len(os.Args) != 3 {
		fail("usage: apicheck OLD NEW")
	}
	before, err := load(os.Args[1], nil)
	if err != nil {
		fail(err)
	}
	after, err := load(os.Args[2], nil)
	if err != nil {
		fail(err)
	}
	changes := incompatible(before, after)
	for _, change := range changes {
		fmt.Println(change)
	}
	if len(changes) > 0 {
		fail("these changes break programs; undo them, or add an upgrade note and list them in intended")
	}
}

func fail(cause any) {
	fmt.Fprintln(os.Stderr, "apicheck:", cause)
	os.Exit(1)
}
