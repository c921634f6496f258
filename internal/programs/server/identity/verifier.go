package identity

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base/backoff"
)

// reloadInterval is the time between two checks of the files.
const reloadInterval = 10 * time.Second

// Options describes the server that verifies identities.
type Options struct {
	// File is the identities file.
	File string
	// TLS says whether clients connect with TLS. Without it, the file must not have certificates.
	TLS bool
	// NodeCAFile has the CAs whose certificates can all join the cluster. It may be empty.
	NodeCAFile string
}

// trust is the content of all files at one moment. It never changes once it is published.
type trust struct {
	files       files
	issuers     []*issuer
	authorities []*authority
	clientCAs   *x509.CertPool
	sharedCA    string // the subject of a CA for both clients and nodes, if there is one
}

// Check validates the identities file and the files that it names, without contacting an issuer.
func (o Options) Check() error {
	_, err := o.load()
	return err
}

func (o Options) load() (*trust, error) {
	t := &trust{}
	text, err := t.files.read(o.File, maxConfigBytes)
	if err != nil {
		return nil, err
	}
	c, err := parseConfig(text)
	if err == nil && len(c.Certificates) > 0 && !o.TLS {
		err = errors.New("client certificates require --api-tls-cert and --api-tls-key")
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.File, err)
	}
	for _, entry := range c.OIDC {
		o.resolve(&entry.Endpoint.CAFile, &entry.Endpoint.TokenFile)
		if _, err := entry.Endpoint.client(); err != nil {
			return nil, fmt.Errorf("%s: oidc %q: %w", o.File, entry.Name, err)
		}
		t.issuers = append(t.issuers, newIssuer(&entry))
	}
	var cas []*x509.Certificate
	for _, entry := range c.Certificates {
		o.resolve(&entry.CAFile, &entry.CRLFile)
		a, err := loadAuthority(&t.files, &entry)
		if err != nil {
			return nil, fmt.Errorf("%s: certificates %q: %w", o.File, entry.Name, err)
		}
		t.authorities = append(t.authorities, a)
		cas = append(cas, a.cas...)
	}
	t.clientCAs = poolOf(cas)
	nodeCAs, _ := t.files.certificates(o.NodeCAFile) // the cluster reports the faults of its own files
	for _, ca := range cas {
		if slices.ContainsFunc(nodeCAs, func(node *x509.Certificate) bool { return ca.Equal(node) || ca.CheckSignatureFrom(node) == nil }) {
			t.sharedCA = ca.Subject.String()
		}
	}
	return t, nil
}

// resolve makes paths relative to the identities file.
func (o Options) resolve(paths ...*string) {
	for _, p := range paths {
		if *p != "" && !filepath.IsAbs(*p) {
			*p = filepath.Join(filepath.Dir(o.File), *p)
		}
	}
}

// Verifier verifies credentials, and follows changes of its files and of the issuers' keys. It is safe for concurrent use.
type Verifier struct {
	opts         Options
	log          *slog.Logger
	fetch        func(endpoint, context.Context) (*keySet, error)
	tokens       *credentials
	certificates *credentials // apart from tokens, because a certificate's text is public

	trust       atomic.Pointer[trust]
	generation  atomic.Uint64 // incremented after each change of trust or keys
	reloadError atomic.Pointer[error]

	sources map[endpoint]*keySource // owned by the goroutine that reloads
	stop    context.CancelFunc
	workers sync.WaitGroup
}

// Open reads the identities file. It does not wait for issuers, which may be down. Call Close when done.
func Open(opts Options, log *slog.Logger) (*Verifier, error) { return open(opts, log, endpoint.fetch) }

func open(opts Options, log *slog.Logger, fetch func(endpoint, context.Context) (*keySet, error)) (*Verifier, error) {
	t, err := opts.load()
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	v := &Verifier{
		opts:         opts,
		log:          log,
		fetch:        fetch,
		tokens:       newCredentials(),
		certificates: newCredentials(),
		sources:      map[endpoint]*keySource{},
		stop:         stop,
	}
	v.install(ctx, t)
	v.workers.Go(func() {
		for backoff.Sleep(ctx, reloadInterval); ctx.Err() == nil; backoff.Sleep(ctx, reloadInterval) {
			v.reload(ctx)
		}
	})
	return v, nil
}

// Close stops all background work. v may be nil.
func (v *Verifier) Close() {
	if v != nil {
		v.stop()
		v.workers.Wait()
	}
}

// reload applies changed files. Invalid ones leave the previous state in force.
func (v *Verifier) reload(ctx context.Context) {
	current := v.trust.Load()
	next, err := detached(ctx, func() (*trust, error) {
		if !current.files.changed() {
			return current, nil
		}
		return v.opts.load()
	})
	if err != nil {
		before := v.reloadError.Swap(&err)
		if before == nil && ctx.Err() == nil {
			v.log.Error("cannot reload the identities; keeping the previous ones", "error", err)
		}
		return
	}
	v.reloadError.Store(nil)
	if next != current {
		v.install(ctx, next)
	}
}

// install publishes t. Unchanged endpoints keep their keys, so bindings can be edited while an issuer is down.
func (v *Verifier) install(ctx context.Context, t *trust) {
	for _, i := range t.issuers {
		if v.sources[i.endpoint] == nil {
			v.sources[i.endpoint] = v.startSource(ctx, i.endpoint)
		}
		i.keys = v.sources[i.endpoint]
	}
	v.trust.Store(t)
	v.generation.Add(1)
	for at, source := range v.sources {
		if !slices.ContainsFunc(t.issuers, func(i *issuer) bool { return i.keys == source }) {
			source.stop()
			delete(v.sources, at)
		}
	}
	v.log.Info("loaded the identities", "file", v.opts.File, "sha256", fmt.Sprintf("%x", t.files.sums[v.opts.File]))
	for _, a := range t.authorities {
		if a.listed == nil {
			v.log.Warn("client certificates are not checked for revocation; set crl_file", "name", a.provider)
		}
	}
}

func (v *Verifier) startSource(ctx context.Context, at endpoint) *keySource {
	ctx, stop := context.WithCancel(ctx)
	source := newKeySource(stop)
	fetch := func(ctx context.Context) (*keySet, error) { return v.fetch(at, ctx) }
	v.workers.Go(func() { source.run(ctx, fetch, &v.generation, v.log.With("issuer", at.Issuer)) })
	return source
}

// Alerts returns the messages of all alerts about identities by name, with "" for those that do not apply. v may be nil.
func (v *Verifier) Alerts() map[string]string {
	all := map[string]string{"identities_invalid": "", "issuer_unreachable": "", "crl_outdated": "", "crl_missing": "", "client_ca_shared": ""}
	if v == nil {
		return all
	}
	add := func(name, format string, args ...any) {
		all[name] = strings.TrimPrefix(all[name]+"; "+fmt.Sprintf(format, args...), "; ")
	}
	if err := v.reloadError.Load(); err != nil {
		add("identities_invalid", "the previous identities remain in force: %v", *err)
	}
	t := v.trust.Load()
	for _, i := range t.issuers {
		if _, err := i.keys.state(); err != nil {
			add("issuer_unreachable", "cannot fetch the signing keys of %s, so only known keys are accepted: %v", i.endpoint.Issuer, err)
		}
	}
	for _, a := range t.authorities {
		if !a.nextUpdate.IsZero() && time.Now().After(a.nextUpdate) {
			add("crl_outdated", "the revocation list of %s was due for an update at %s", a.provider, a.nextUpdate.UTC().Format(time.RFC3339))
		}
		if ca := a.unlisted.Load(); ca != nil {
			add("crl_missing", "crl_file of %s has no full list of the CA %q, so its revoked certificates are accepted", a.provider, *ca)
		}
	}
	if t.sharedCA != "" {
		add("client_ca_shared", "client certificates from %q are also valid between nodes, where roles do not apply", t.sharedCA)
	}
	return all
}
