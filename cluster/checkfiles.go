package cluster

import (
	"errors"
	"fmt"

	"github.com/distributedcache/cache/cluster/internal/bootstrap"
	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
)

// CheckFiles reads the small files that a node needs, and returns a sentence for each that has no sound copy.
func CheckFiles(files Files, member bool) (problems []string, err error) {
	note := func(name string, failed error) {
		if errors.Is(failed, base.ErrCorrupt) {
			problems = append(problems, fmt.Sprintf("file %s: %v", name, failed))
		} else {
			err = errors.Join(err, failed)
		}
	}
	m, failed := loadFile(files, membershipFile, decodeMembership)
	if member && m == nil && failed == nil {
		problems = append(problems, "file "+membershipFile+" is missing")
	}
	note(membershipFile, failed)
	_, failed = loadFile(files, catalogFile, catalog.Decode)
	note(catalogFile, failed)
	_, failed = files.Load(foundingFile, bootstrap.CheckSaved)
	note(foundingFile, failed)
	_, failed = LoadPolicy(files)
	note(PolicyFile, failed)
	_, failed = LoadEviction(files)
	note(EvictionFile, failed)
	return problems, err
}
