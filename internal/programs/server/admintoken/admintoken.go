// Package admintoken keeps a valid administrator token in a file that only the server's user can read.
package admintoken

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/server/durable"
	"github.com/distributedcache/cache/internal/programs/server/mount"
)

const (
	// Role is the name of the role that may do everything. The token in the file grants it.
	Role = "admin"
	// adminTTL is how long a token of the administrator lives. It is replaced when a third of
	// that is left.
	adminTTL = 90 * 24 * time.Hour
	// firstTimeout is how long a start waits for the cluster to elect its leaders.
	firstTimeout = 10 * time.Second
	// keepEvery is the time between two checks of the token. It is short: Holds accepts a revoked token until it is replaced.
	keepEvery = 5 * time.Second
	// warnEvery is the time between two warnings while the checks fail.
	warnEvery = time.Hour
)

// Keeper keeps a token of the administrator in a file.
type Keeper struct {
	cache   *cache.Cache
	file    string
	mount   *mount.Path // of the file
	log     *slog.Logger
	renewed time.Time // when this Keeper has last made a token
	warned  time.Time // the last warning; zero after a check that has succeeded
}

// New returns the keeper of a file for the servers of c.
func New(c *cache.Cache, file string, log *slog.Logger) *Keeper {
	return &Keeper{cache: c, file: file, mount: mount.At(file), log: log}
}

// First makes sure that there is a token, before the server says that it serves.
func (a *Keeper) First(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, firstTimeout)
	defer cancel()
	a.ensure(ctx)
}

// Run keeps a valid token in the file until ctx ends.
func (a *Keeper) Run(ctx context.Context) {
	for {
		select {
		case <-time.After(keepEvery):
		case <-ctx.Done():
			return
		}
		a.ensure(ctx)
	}
}

func (a *Keeper) ensure(ctx context.Context) {
	good, err := a.isValid(ctx)
	if err == nil && !good {
		err = a.renew(ctx)
	}
	if err == nil {
		a.warned = time.Time{}
	} else if ctx.Err() == nil && time.Since(a.warned) >= warnEvery {
		a.warned = time.Now()
		a.log.Warn("cannot verify or create the administrator token; retrying", "file", a.file, "error", err)
	}
}

// read returns the token in the file.
func (a *Keeper) read() (string, error) {
	if err := a.mount.Check(); err != nil {
		return "", err
	}
	text, err := os.ReadFile(a.file)
	return strings.TrimSpace(string(text)), err
}

// isValid reports whether the token in the file will be valid for a while.
func (a *Keeper) isValid(ctx context.Context) (bool, error) {
	secret, err := a.read()
	if err == nil {
		_, err = a.cache.As(ctx, secret)
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, cache.ErrUnauthenticated) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	tokens, err := a.cache.Admin().Tokens(ctx)
	for _, t := range tokens {
		if strings.Contains(secret, "_"+t.ID+"_") {
			return time.Until(t.Expires) > adminTTL/3 || time.Since(a.renewed) < adminTTL/3, nil // this clock may be far ahead
		}
	}
	return false, err
}

// Holds reports whether secret is the token in the file, whatever its roles are now. It needs no other node.
func (a *Keeper) Holds(secret string) bool {
	own, err := a.read()
	return err == nil && own != "" && subtle.ConstantTimeCompare([]byte(own), []byte(secret)) == 1
}

// Suggest adds to the error of a token that could not be checked which token still works. The caller is not
// authenticated, so it learns only the name of the file.
func (a *Keeper) Suggest(err error) error {
	return fmt.Errorf("%w; to see the state of the cluster, use the token in the file %s on this server", err, filepath.Base(a.file))
}

// ensureRole gives the role of the administrator all rights if there is no such role, or if the file is missing and the role
// cannot give them to itself. While the file is there, the role keeps the rights that it was left with.
func (a *Keeper) ensureRole(ctx context.Context) error {
	_, err := os.Stat(a.file)
	unlocks := errors.Is(err, fs.ErrNotExist)
	roles, err := a.cache.Admin().Roles(ctx)
	if err != nil {
		return err
	}
	for _, role := range roles {
		var allowed, denied cache.Access
		for _, rule := range role.Rules {
			if rule.Range == cache.All() {
				allowed, denied = allowed|rule.Allow, denied|rule.Deny
			}
		}
		if role.Name == Role && (!unlocks || allowed&^denied&cache.MaySecure != 0) {
			return nil
		}
	}
	if slices.ContainsFunc(roles, func(role cache.Role) bool { return role.Name == Role }) {
		a.log.Warn("the administrator token file is missing; restoring all permissions of the administrator role", "file", a.file)
	}
	all := cache.MayRead | cache.MayWrite | cache.MayOperate | cache.MaySecure | cache.MayAudit
	return a.cache.Admin().PutRole(ctx, cache.Role{Name: Role, Rules: []cache.Rule{{Range: cache.All(), Allow: all}}})
}

// renew makes a new token. The old one stays valid until it expires.
func (a *Keeper) renew(ctx context.Context) error {
	// Where no file can be made, as on a disk that is not mounted, nobody has removed one to unlock the role.
	if err := probe(a.file + durable.TempSuffix); err != nil {
		return fmt.Errorf("administrator token: %w", err)
	}
	if err := a.ensureRole(ctx); err != nil {
		return err
	}
	stats, err := a.cache.Admin().Stats(ctx)
	if err != nil {
		return err
	}
	secret, token, err := a.cache.Admin().CreateToken(ctx, subjectOf(stats.Node), []string{Role}, adminTTL)
	if err != nil {
		return err
	}
	if err := durable.Replace(a.file, []byte(secret+"\n")); err != nil {
		return errors.Join(fmt.Errorf("administrator token: %w", err), a.cache.Admin().RevokeToken(ctx, token.ID))
	}
	a.renewed = time.Now()
	a.log.Info("created a new administrator token", "file", a.file, "id", token.ID, "expires", token.Expires)
	return nil
}

// subjectOf returns the subject of a node's token, by which an operator finds the token of a removed node.
func subjectOf(node string) string {
	const maxSubjectBytes = 128
	subject := Role + "@" + node
	return subject[:min(len(subject), maxSubjectBytes)]
}

// probe returns why no file can be made at a path, and leaves none there.
func probe(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		return err
	}
	return os.Remove(path)
}
