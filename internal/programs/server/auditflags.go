package server

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
)

// auditFlags is what the flags say about the audit.
type auditFlags struct {
	Dir           string
	strict, reads bool
	retain        time.Duration // 0 = for ever
	KeySecret     string        // file
}

// minAuditSecret is the least length of a secret: a shorter one could be found by trying all.
const minAuditSecret = 16

// Declare declares the flags.
func (a *auditFlags) Declare(fs *flag.FlagSet) {
	fs.Var(flagvalue.Path(&a.Dir, ""), "audit-dir", "audit log `directory`; must be outside --data-dir")
	fs.BoolVar(&a.strict, "audit-strict", false, "reject requests while the audit log cannot be written")
	fs.BoolVar(&a.reads, "audit-reads", false, "also record reads")
	fs.Var(flagvalue.Duration(&a.retain, 0), "audit-retain", "`duration` after which closed audit files are deleted, such as 365d; 0 keeps them")
	fs.Var(flagvalue.Path(&a.KeySecret, ""), "audit-key-secret", "`file` with a secret for hashing keys in the audit log, created if it is missing and there are no records yet; use the same secret on all nodes")
}

// Validate calls fault for each combination of flags that is wrong.
func (a *auditFlags) Validate(fault func(bad bool, format string, args ...any)) {
	fault(a.strict && a.Dir == "", "--audit-strict requires --audit-dir")
	fault(a.Dir == "" && (a.reads || a.retain != 0 || a.KeySecret != ""), "--audit-reads, --audit-retain and --audit-key-secret require --audit-dir")
	fault(a.retain < 0, "--audit-retain is %v; it must not be negative", a.retain)
}

// WithoutSecret returns the options of the audit that can be told without reading a file.
func (a *auditFlags) WithoutSecret() cache.AuditOptions {
	out := cache.AuditOptions{Dir: a.Dir, Strict: a.strict, Retain: a.retain}
	if a.reads {
		out.Data = cache.AuditAll
	}
	return out
}

// Options returns the options of the audit. It makes the secret that is to hide the keys if there is neither one nor an audit:
// with another one nobody could find the same key in old and new records.
func (a *auditFlags) Options(log *slog.Logger) (cache.AuditOptions, error) {
	out := a.WithoutSecret()
	secret, missing, err := a.readSecret()
	if missing {
		if err := cache.NewKeyFile(a.KeySecret); err != nil { // 32 random bytes that only the user of the server can read
			return out, fmt.Errorf("--audit-key-secret: %w", err)
		}
		log.Info("created a secret for hashing keys in the audit log; copy it to the other servers", "file", a.KeySecret)
		secret, _, err = a.readSecret()
	}
	out.KeyHash = secret
	return out, err
}

// Check returns the error that Options would find in the files. It creates nothing.
func (a *auditFlags) Check() error {
	_, _, err := a.readSecret()
	return err
}

// readSecret returns the secret, if one is configured. missing says that it has yet to be created, and may be.
func (a *auditFlags) readSecret() (secret []byte, missing bool, err error) {
	if a.KeySecret == "" {
		return nil, false, nil
	}
	secret, err = os.ReadFile(a.KeySecret)
	if errors.Is(err, fs.ErrNotExist) {
		files, unlisted := os.ReadDir(a.Dir)
		if unlisted != nil && !errors.Is(unlisted, fs.ErrNotExist) {
			return nil, false, fmt.Errorf("--audit-key-secret: %s is missing, and audit records may already exist: %w", a.KeySecret, unlisted)
		}
		if slices.ContainsFunc(files, func(f fs.DirEntry) bool { return strings.HasPrefix(f.Name(), "audit-") }) {
			return nil, false, fmt.Errorf("--audit-key-secret: %s is missing, but %s already has records; restore the file or, if there never was one, create it: openssl rand -out %s 32",
				a.KeySecret, a.Dir, a.KeySecret)
		}
		return nil, true, nil
	}
	if err == nil && len(secret) < minAuditSecret {
		err = fmt.Errorf("%s has %d bytes; expected at least %d random bytes", a.KeySecret, len(secret), minAuditSecret)
	}
	if err != nil {
		return nil, false, fmt.Errorf("--audit-key-secret: %w", err)
	}
	return secret, false, nil
}
