package cluster

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/distributedcache/cache/cluster/internal/bootstrap"
	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
)

// CheckFiles reads the node's metadata files, and returns a message for each file that has no intact copy.
// member says that the directory belongs to a cluster, so that MEMBERSHIP must exist.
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

// checkMemberOf returns an error if the node would bootstrap or join a cluster to which its data does not belong.
func (c *Config) checkMemberOf(m *membership) error {
	if m.ListedBy != "" {
		return errListed(m.Node, m.ListedBy)
	}
	if c.MemberOf != "" && m.Cluster == "" {
		return fmt.Errorf("%w: the data directory belongs to cluster %s, but its file %s is missing; restore the whole directory, or start the node with an empty one",
			base.ErrCorrupt, c.MemberOf, membershipFile)
	}
	return nil
}

// CheckMembership runs Open's checks on a member's files without starting the node. It uses cfg.MemberOf, cfg.Name and cfg.Files.
func CheckMembership(cfg Config) error {
	m, err := readMembership(cfg.Files, "")
	if err == nil {
		err = cfg.checkMemberOf(m)
	}
	if err != nil {
		return err
	}
	cfg.Logger = slog.New(slog.DiscardHandler)
	c := &Cluster{cfg: cfg, membership: m, catalog: catalog.NewCache()}
	if err := c.loadCatalog(); err != nil {
		return err
	}
	return c.checkConfig(c.catalog.State())
}

// CheckProtections returns an error if a member lacks a protection that the catalog in its directory requires. It uses Protections and
// Files of the config.
func CheckProtections(cfg Config, node string) error {
	state, err := loadFile(cfg.Files, catalogFile, catalog.Decode)
	if err != nil || state == nil {
		return nil // CheckMembership reports a file that prevents the start
	}
	return state.CheckProtections(node, cfg.kind(), cfg.declared())
}
