package identity

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"unicode"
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

// readObjects returns all objects of a file that consists of DER, of PEM blocks, or of the first followed by the second.
// It skips only text and PEM blocks of other kinds.
func readObjects[T any](f *files, path, kind string, parse func(der []byte) (T, error)) ([]T, error) {
	text, err := f.read(path, maxPEMBytes)
	if err != nil {
		return nil, err
	}
	all, text := leadingDER(text, parse)
	text = bytes.ReplaceAll(text, []byte(byteOrderMark), nil)
	begun, read := bytes.Count(text, []byte("-----BEGIN "+kind+"-----")), 0
	switch {
	case begun == 0 && len(all) == 0:
		return nil, fmt.Errorf("%s contains no %s; expected DER, or PEM in UTF-8", path, kind)
	case bytes.ContainsFunc(bytes.TrimRight(text, padding), isBinary), begun == 0 && len(text) > 0:
		return nil, fmt.Errorf("a part of %s cannot be read; is it truncated? Convert each %s to PEM before you join them", path, kind)
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != kind {
			continue
		}
		objects, unread := leadingDER(block.Bytes, parse)
		if len(unread) > 0 || len(objects) == 0 {
			_, err := parse(unread)
			return nil, fmt.Errorf("%s: %w", path, cmp.Or(err, errors.New("a PEM block has trailing data")))
		}
		all = append(all, objects...)
		read++
	}
	if read < begun {
		return nil, fmt.Errorf("only %d of the %d PEM blocks in %s can be read; is the file truncated, indented or without line feeds?", read, begun, path)
	}
	return all, nil
}

// padding is what editors, shells and DOS tools put between and after joined files.
const padding = " \t\r\n\x00\x1a"

func isBinary(r rune) bool { return r < ' ' && !unicode.IsSpace(r) && r != '\x1a' }

// leadingDER returns the DER objects at the start of data, and the rest. The parser of revocation lists ignores what follows the first.
func leadingDER[T any](data []byte, parse func(der []byte) (T, error)) (all []T, rest []byte) {
	for {
		var element asn1.RawValue
		rest, err := asn1.Unmarshal(data, &element)
		if err != nil {
			return all, data
		}
		object, err := parse(element.FullBytes)
		if err != nil {
			return all, data
		}
		all = append(all, object)
		data = bytes.TrimLeft(rest, padding)
	}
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
