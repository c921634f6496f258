package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/distributedcache/cache/cluster"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/outside"
	"github.com/distributedcache/cache/internal/base/pathcheck"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/internal/node/internal/credentials"
	"github.com/distributedcache/cache/storage"
)

// Preflight returns the problems that would keep a node from opening. It runs those checks of Open that need neither the directory's
// lock nor a peer, and changes nothing. ctx bounds the wait for disks, key providers and certificate providers.
func Preflight(ctx context.Context, cfg Config) []base.Obstacle {
	return preflight(ctx, cfg.withDefaults(), new(outside.Group))
}

// preflightRun is the state of one preflight.
type preflightRun struct {
	ctx       context.Context
	calls     *outside.Group
	hasData   bool
	obstacles []base.Obstacle
}

func preflight(ctx context.Context, cfg Config, calls *outside.Group) []base.Obstacle {
	p := &preflightRun{ctx: ctx, calls: calls}
	var dir *storage.Inspection
	err := p.try(func() (err error) {
		dir, err = storage.Inspect(cfg.engine())
		return err
	})
	if errors.Is(err, errNoResponse) {
		p.note("Dir", err)
		return p.obstacles
	}
	p.hasData = dir.Found
	p.note("Dir", err)
	if err := p.try(cfg.checkUnusedDir); err != nil {
		p.obstacles = append(p.obstacles, base.Obstacle{Option: "Dir", Err: err, Certain: errors.Is(err, base.ErrInvalid)})
	}
	if cfg.Cluster == nil {
		p.note("Cluster.Addr", dir.CheckStandalone())
	} else {
		p.checkCertificate(cfg.Cluster, cmp.Or(dir.Identity.NodeID, cfg.NodeID))
	}
	p.checkPlaces(cfg)
	var files storage.Files
	err = p.try(func() (err error) {
		files, err = dir.Unlock(ctx)
		return err
	})
	p.note("Security.Encryption.Keys", err)
	if err == nil && cfg.Cluster != nil && dir.Identity.ClusterID != "" {
		member := cluster.Config{MemberOf: dir.Identity.ClusterID, Name: cfg.Cluster.Name, Files: files}
		p.note("Cluster.Name", p.try(func() error { return cluster.CheckMembership(member) }))
		p.note("Security", p.try(func() error {
			weaker := member
			weaker.Protections = cfg.protections(ctx)
			return cluster.CheckProtections(weaker, dir.Identity.NodeID)
		}))
	}
	return p.obstacles
}

var errNoResponse = fmt.Errorf("%w: the disk or the provider did not respond in time", base.ErrUnavailable)

// try runs a check that may hang. After errNoResponse it may still be running, so its results must not be read.
func (p *preflightRun) try(check func() error) error {
	ended := make(chan struct{})
	err := p.calls.Do(p.ctx, func() error {
		defer close(ended)
		return check()
	})
	select {
	case <-ended:
		if err == nil || p.ctx.Err() == nil {
			return err
		}
	default:
	}
	return errNoResponse
}

// note records err as an obstacle for an option. The obstacle is marked Certain only if the real start would fail too, even when it
// runs as another user, at another time or on another machine.
func (p *preflightRun) note(option string, err error) {
	if err == nil {
		return
	}
	lasting := errors.Is(err, base.ErrInvalid) || errors.Is(err, base.ErrCorrupt)
	ofThisProcess := errors.Is(err, fs.ErrPermission) || diskio.IsExhausted(err)
	p.obstacles = append(p.obstacles, base.Obstacle{Option: option, Err: err, Certain: p.hasData && lasting && !ofThisProcess})
}

func (p *preflightRun) checkCertificate(cc *ClusterConfig, id string) {
	if pathcheck.IsPipe(cc.TLS.CertFile) || pathcheck.IsPipe(cc.TLS.KeyFile) || pathcheck.IsPipe(cc.TLS.CAFile) {
		return
	}
	err := p.try(func() error {
		source, err := credentials.Open(p.ctx, cc.credentialConfig())
		if err == nil {
			_, err = credentials.NewPeers(cc.credentialConfig(), source, &id)
		}
		return err
	})
	if err != nil && cc.TLS.Provider != nil { // the provider's service may be back when the node starts
		err = base.OfKind(base.ErrUnavailable, err)
	}
	p.note("Security.TLS", err)
}

// checkPlaces checks the backup, audit and archive directories. A hanging disk is no obstacle, because the node would start anyway.
func (p *preflightRun) checkPlaces(cfg Config) {
	check := func(option string, check func() error) {
		limited, cancel := context.WithTimeout(p.ctx, placeTimeout/6)
		defer cancel()
		if err := p.calls.Do(limited, check); errors.Is(err, base.ErrInvalid) {
			p.note(option, err)
		}
	}
	if cfg.Backup.Every > 0 {
		check("Backup.Dir", func() error {
			return cmp.Or(checkBackupsOutside(cfg.Dir, cfg.Backup.Dir), checkDirectory(cfg.Backup.Dir))
		})
	}
	if cfg.Audit != nil {
		check("Security.Audit.Dir", func() error { return checkDirectory(cfg.Audit.Dir) })
	}
	if cfg.Archive.Store != nil {
		check("Archive.Store", cfg.checkArchiveOutside)
	}
}

// checkDirectory returns ErrInvalid if a file is in the way of a directory.
func checkDirectory(path string) error {
	if err := pathcheck.Directory(path); err != nil {
		return fmt.Errorf("%w: %w", base.ErrInvalid, err)
	}
	return nil
}
