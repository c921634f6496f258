package security_test

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/security"
)

// TestNewFilesAreTakenUp renews, breaks and loses the certificate of a running node.
func TestNewFilesAreTakenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := newCA(t)
		ca.Lifetime = time.Hour
		files := issue(t, ca, "n", "n")
		provide, err := security.TLS{CertFile: files.CertFile, KeyFile: files.KeyFile, CAFile: files.CAFile}.Credentials()
		if err != nil {
			t.Fatal(err)
		}
		serial := func() string {
			t.Helper()
			cfg, err := provide()
			if err != nil {
				t.Fatal(err)
			}
			return cfg.Certificates[0].Leaf.SerialNumber.String()
		}
		first := serial()
		issue(t, ca, "n", "n")
		if serial() != first {
			t.Error("the files are read for each connection")
		}
		time.Sleep(time.Minute)
		second := serial()
		if second == first {
			t.Error("the new certificate is not taken up")
		}
		if err := os.WriteFile(files.KeyFile, []byte("half"), 0o600); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if serial() != second {
			t.Error("broken files took the certificate away")
		}
		time.Sleep(time.Hour)
		if _, err := provide(); err == nil {
			t.Error("nobody hears that the files are broken when the last certificate has expired")
		}
	})
}

// TestCertificateOfAnotherNode: files of another node do not take the place of those of this one, and there is a reason.
func TestCertificateOfAnotherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := newCA(t)
		files := issue(t, ca, "n", "n")
		credentials := security.TLS{CertFile: files.CertFile, KeyFile: files.KeyFile, CAFile: files.CAFile}
		provide, err := credentials.Credentials()
		if err != nil {
			t.Fatal(err)
		}
		own, err := provide()
		if err != nil || credentials.CheckRenewal(own) != nil {
			t.Fatal(err, credentials.CheckRenewal(own))
		}
		other := issue(t, ca, "m", "n")
		for from, to := range map[string]string{other.CertFile: files.CertFile, other.KeyFile: files.KeyFile} {
			if err := os.Rename(from, to); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Minute)
		if cfg, err := provide(); err != nil || !cfg.Certificates[0].Leaf.Equal(own.Certificates[0].Leaf) {
			t.Errorf("the certificate of another node was taken up: %v", err)
		}
		if err := credentials.CheckRenewal(own); err == nil || !strings.Contains(err.Error(), `for node "m"`) {
			t.Errorf("%v, want the name of the other node", err)
		}
	})
}

// TestNodeOf reads back what a certificate says of its node.
func TestNodeOf(t *testing.T) {
	files := issue(t, newCA(t), "n-1", "n")
	cfg, err := security.LoadTLS(trio(files))
	if err != nil {
		t.Fatal(err)
	}
	cert := *cfg.Certificates[0].Leaf
	if cluster, node, found, err := security.NodeOf(&cert); cluster != "shop" || node != "n-1" || !found || err != nil {
		t.Errorf("%q, %q, %v, %v", cluster, node, found, err)
	}
	cert.URIs = append(cert.URIs, security.NodeURI("shop", "n-2"))
	if _, _, _, err := security.NodeOf(&cert); err == nil {
		t.Error("a certificate of two nodes")
	}
	cert.URIs = nil
	if _, _, found, err := security.NodeOf(&cert); found || err != nil {
		t.Errorf("without a URI: %v, %v", found, err)
	}
}
