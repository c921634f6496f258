package identity

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"os"
)

const (
	maxConfigBytes = 1 << 20
	// maxPEMBytes has room for a revocation list with 200,000 entries.
	maxPEMBytes   = 16 << 20
	byteOrderMark = "\ufeff"
)

// files reads files and remembers their hashes, to detect changes. Modification times would miss a swapped symbolic link.
type files struct {
	sums map[string][sha256.Size]byte
}

func (f *files) read(path string, limit int) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	text, err := io.ReadAll(io.LimitReader(file, int64(limit)+1))
	if err != nil {
		return nil, err
	}
	if len(text) > limit {
		return nil, fmt.Errorf("%s is larger than %d bytes; is this the right file?", path, limit)
	}
	if f.sums == nil {
		f.sums = map[string][sha256.Size]byte{}
	}
	f.sums[path] = sha256.Sum256(text)
	return text, nil
}

// changed reports whether any of the files has changed or become unreadable.
func (f *files) changed() bool {
	var now files
	for path, sum := range f.sums {
		if _, err := now.read(path, maxPEMBytes); err != nil || now.sums[path] != sum {
			return true
		}
	}
	return false
}

func (f *files) certificates(path string) ([]*x509.Certificate, error) {
	return readObjects(f, path, "CERTIFICATE", x509.ParseCertificate)
}

// readObjects returns all PEM blocks of a kind, or the one object of a DER file.
func readObjects[T any](f *files, path, kind string, parse func(der []byte) (T, error)) ([]T, error) {
	text, err := f.read(path, maxPEMBytes)
	if err != nil {
		return nil, err
	}
	if object, err := parse(text); err == nil {
		return []T{object}, nil
	}
	text = bytes.ReplaceAll(text, []byte(byteOrderMark), nil)
	var all []T
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != kind {
			continue
		}
		object, err := parse(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		all = append(all, object)
	}
	switch begun := bytes.Count(text, []byte("-----BEGIN "+kind+"-----")); {
	case begun == 0:
		return nil, fmt.Errorf("%s contains no %s; expected DER, or PEM in UTF-8", path, kind)
	case begun > len(all):
		return nil, fmt.Errorf("only %d of the %d PEM blocks in %s can be read; is the file truncated or indented?", len(all), begun, path)
	}
	return all, nil
}

func poolOf(certificates []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certificates {
		pool.AddCert(c)
	}
	return pool
}

// detached runs read, but abandons it when ctx ends, so that a hanging file system cannot block a shutdown.
func detached[T any](ctx context.Context, read func() (T, error)) (T, error) {
	var value T
	done := make(chan error, 1)
	go func() {
		var err error
		value, err = read()
		done <- err
	}()
	select {
	case err := <-done:
		return value, err
	case <-ctx.Done():
		var none T
		return none, ctx.Err()
	}
}
