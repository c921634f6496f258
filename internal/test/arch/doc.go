// Package arch enforces the architecture of this module with tests. They check:
//
//   - which package may import which, and which packages may use each third-party engine;
//   - that the library does not interfere with its host process;
//   - that every exported symbol is documented;
//   - that the comment of each public type alias shows the aliased type;
//   - the size limits of functions, files and packages.
//
// A package or a third-party module that is missing from the tables in this package fails the tests, so adding one is visible in
// a review. Exceptions to the size limits are listed in testdata/ratchet.txt, and may only shrink.
package arch
