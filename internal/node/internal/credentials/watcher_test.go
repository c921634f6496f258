package credentials

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/security"
)

// certificateFiles returns the files of a certificate that lasts an hour.
func certificateFiles(t *testing.T) security.TLS {
	t.Helper()
	ca, err := security.NewDevCA(filepath.Join(t.TempDir(), "certs"), "default")
	if err != nil {
		t.Fatal(err)
	}
	ca.Lifetime = time.Hour
	files, err := ca.Issue("n", "n")
	if err != nil {
		t.Fatal(err)
	}
	return security.TLS{CertFile: files.CertFile, KeyFile: files.KeyFile, CAFile: files.CAFile}
}

// watched is a Watcher with the messages of its active alerts.
type watched struct {
	Watcher
	alerts map[string]string
}

func watch(t *testing.T, from security.TLS) *watched {
	t.Helper()
	source, err := Open(t.Context(), Config{TLS: from})
	if err != nil {
		t.Fatal(err)
	}
	w := &watched{Watcher: Watcher{Source: source, Clock: time.Now}, alerts: map[string]string{}}
	w.Alert = func(name, message string, active bool) {
		delete(w.alerts, name)
		if active {
			w.alerts[name] = message
		}
	}
	return w
}

func (w *watched) alerted(name string) bool { return w.alerts[name] != "" }

func TestCertificateExpiresInItsFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := watch(t, certificateFiles(t))
		for _, expired := range []bool{false, true} {
			_ = w.Check(nil)
			if end := w.Source.Expiry(time.Now()); w.Expired() != expired || end == nil {
				t.Errorf("expired: %v, want %v; the end is %v", !expired, expired, end)
			}
			time.Sleep(time.Hour + time.Minute)
		}
	})
}

func TestLeadTimeOfTheCertificateAlert(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := watch(t, certificateFiles(t))
		w.LeadTime = 30 * time.Minute
		time.Sleep(27 * time.Minute)
		for _, want := range []bool{false, true} {
			time.Sleep(2 * time.Minute)
			if err := w.Check(nil); err != nil || w.alerted(alertCertificate) != want {
				t.Errorf("want an alert: %v; got %+v, %v", want, w.alerts, err)
			}
		}
	})
}

// Files that cannot take the place of the certificate in use are told of, with the reason, if the next look finds them so too.
func TestAlertOfUnusedFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := certificateFiles(t)
		w := watch(t, files)
		if err := os.Rename(files.KeyFile, files.KeyFile+".old"); err != nil {
			t.Fatal(err)
		}
		failed := w.Check(nil)
		if w.alerted(alertRenewal) {
			t.Error("an alert while the files are being replaced")
		}
		failed = w.Check(failed)
		if alerts := w.alerts; len(alerts) != 1 || !strings.Contains(alerts[alertRenewal], files.KeyFile) {
			t.Errorf("%+v", alerts)
		}
		if err := os.Rename(files.KeyFile+".old", files.KeyFile); err != nil {
			t.Fatal(err)
		}
		if err := w.Check(failed); err != nil || w.alerted(alertRenewal) {
			t.Errorf("the alert stays once the files are right: %v", err)
		}
	})
}

// The alert of a silent provider ends when a later call is answered, although the earlier calls never return.
func TestAlertOfASilentProvider(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var silent atomic.Bool
		files := certificateFiles(t)
		w := watch(t, security.TLS{Provider: func() (*tls.Config, error) {
			if silent.Load() {
				<-t.Context().Done()
			}
			return security.LoadTLS(files.CertFile, files.KeyFile, files.CAFile)
		}})
		var failed error
		for _, want := range []bool{false, true, false} {
			silent.Store(want)
			for range 3 {
				time.Sleep(time.Minute)
				failed = w.Check(failed)
			}
			if w.alerted(alertRenewal) != want || w.alerted(alertCertificate) {
				t.Errorf("silent: %v; the alerts are %+v", want, w.alerts)
			}
		}
	})
}
