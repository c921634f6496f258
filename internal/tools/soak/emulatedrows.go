package main

import "slices"

// platform is a system whose test programs run in an emulator. Without the emulator, its rows are left out and stay pending.
type platform struct {
	os, arch string
	emulator string
}

// emulatedRows runs the tests of the public API, of released directories, and of what differs between systems.
func emulatedRows() []row {
	return slices.Concat(
		// The skipped test starts its own program, which needs the kernel's help here.
		platform{"linux", "arm64", "qemu-aarch64"}.rows(tests("Guest")),
		// The first removes an open file, the second needs a finer clock. Wine 10 runs Go's programs, Wine 8 does not.
		platform{"windows", "amd64", "wine"}.rows("^(TestAuditStrict|ExampleAdmin_SlowOps)$"),
	)
}

func (p platform) rows(skip string) []row {
	of := func(pkg string) row {
		return row{name: "emulated/" + p.os + "-" + p.arch + "/" + pkg, kind: emulated, platform: p, pkg: pkg, skip: skip}
	}
	return append(of(api).split(8), of("."), of("internal/base/errno"), of("internal/test/released"), of("internal/test/systems"))
}
