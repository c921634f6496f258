package security

import (
	"crypto/tls"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// renewEvery is how often the files are reloaded, so that renewing a certificate needs no restart of the node.
const renewEvery = 30 * time.Second

// fileCredentials holds credentials from files, and reloads them so that a renewed certificate takes effect.
type fileCredentials struct {
	TLS
	reading sync.Mutex // held while the files are read
	last    atomic.Pointer[loaded]
}

type loaded struct {
	cfg *tls.Config
	at  time.Time
}

func (f *fileCredentials) read() error {
	var used *tls.Config
	if last := f.last.Load(); last != nil {
		used = last.cfg
	}
	cfg, err := f.renew(used)
	if err == nil {
		f.last.Store(&loaded{cfg: cfg, at: time.Now()})
	}
	return err
}

// current returns the credentials for a new connection, and reloads the files if that is due. If they are partially written or
// invalid, the previous credentials stay in use until they expire, and CheckRenewal reports the reason. Only one caller reloads at
// a time and the others do not wait, so a hanging disk delays only one connection.
func (f *fileCredentials) current() (*tls.Config, error) {
	last := f.last.Load()
	now := time.Now()
	if now.Sub(last.at) < renewEvery || !f.reading.TryLock() {
		return last.cfg, nil
	}
	defer f.reading.Unlock()
	if err := f.read(); err != nil {
		if now.After(last.cfg.Certificates[0].Leaf.NotAfter) {
			return nil, err
		}
		f.last.Store(&loaded{cfg: last.cfg, at: now})
	}
	return f.last.Load().cfg, nil
}

// renew loads the files. used holds the credentials that they replace, or is nil. The new certificate must not identify a different
// node.
func (t TLS) renew(used *tls.Config) (*tls.Config, error) {
	cfg, err := LoadTLS(t.CertFile, t.KeyFile, t.CAFile)
	if err != nil || used == nil {
		return cfg, err
	}
	cluster, node, found, err := NodeOf(used.Certificates[0].Leaf)
	if err != nil || !found {
		return cfg, nil // the current certificate has no node identity to preserve
	}
	newCluster, newNode, found, err := NodeOf(cfg.Certificates[0].Leaf)
	if err == nil && found && (newCluster != cluster || newNode != node) {
		err = fmt.Errorf("the new certificate is for node %q of cluster %q, but the current one is for node %q of cluster %q; "+
			"install this node's files, or restart the node if the change is intended", newNode, newCluster, node, cluster)
	}
	if err != nil {
		return nil, invalid(t.CertFile, err)
	}
	return cfg, nil
}

// CheckRenewal returns an error if the current contents of the files cannot replace
// the credentials in use. It returns nil if t uses a Provider.
func (t TLS) CheckRenewal(used *tls.Config) error {
	if t.Provider != nil || used == nil || len(used.Certificates) == 0 || used.Certificates[0].Leaf == nil {
		return nil
	}
	_, err := t.renew(used)
	return err
}
