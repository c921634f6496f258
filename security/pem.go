package security

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
)

// maxPEMBytes bounds the size of a PEM file. An operating system's bundle of all public CAs takes about a quarter of it.
const maxPEMBytes = 1 << 20

// readPEM returns the contents of a PEM file. what describes the file in errors.
func readPEM(file, what string) ([]byte, error) {
	if file == "" {
		return nil, invalid("", fmt.Errorf("no %s file specified", what))
	}
	f, err := os.Open(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, invalid(file, fmt.Errorf("the %s file does not exist; create it or correct the path: %w", what, fs.ErrNotExist))
	case errors.Is(err, fs.ErrPermission):
		return nil, invalid(file, fmt.Errorf("the %s file is not readable; grant this user read permission: %w", what, fs.ErrPermission))
	case err != nil:
		return nil, invalid(file, err)
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxPEMBytes+1))
	if err != nil {
		return nil, invalid(file, err)
	}
	if len(data) > maxPEMBytes {
		return nil, invalid(file, fmt.Errorf("the file is larger than %d bytes, too large for a %s file", maxPEMBytes, what))
	}
	return bytes.ReplaceAll(data, []byte("\uFEFF"), nil), nil // strip byte order marks, which concatenated files also have in the middle
}

// readCertificates reads one or more certificates.
func readCertificates(file, what string) (certs []*x509.Certificate, err error) {
	rest, err := readPEM(file, what)
	if err != nil {
		return nil, err
	}
	hasKey, begun := false, countBeginMarkers(rest)
	for {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			hasKey = hasKey || strings.HasSuffix(block.Type, "PRIVATE KEY")
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, invalid(file, fmt.Errorf("certificate %d cannot be read: %w", len(certs)+1, err))
		}
		certs = append(certs, cert)
	}
	switch {
	case len(certs) > 0 && len(certs) < begun:
		return nil, invalid(file, fmt.Errorf("only %d of its %d certificates can be read; is the file truncated or missing a line break?", len(certs), begun))
	case len(certs) > 0:
		return certs, nil
	case hasKey:
		return nil, invalid(file, fmt.Errorf("found a private key instead of the %s; are two files swapped?", what))
	default:
		return nil, invalid(file, fmt.Errorf("the file contains no PEM %s (expected a BEGIN CERTIFICATE line)", what))
	}
}

// countBeginMarkers counts the BEGIN CERTIFICATE markers in text, except those in comment lines.
func countBeginMarkers(text []byte) (n int) {
	for line := range bytes.Lines(text) {
		if !bytes.HasPrefix(bytes.TrimSpace(line), []byte("#")) {
			n += bytes.Count(line, []byte("-----BEGIN CERTIFICATE-----"))
		}
	}
	return n
}

// readKey reads a private key. Its errors never include any of the file's contents.
func readKey(file string) (crypto.Signer, error) {
	rest, err := readPEM(file, "key")
	if err != nil {
		return nil, err
	}
	hasCertificate := false
	for {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		switch {
		case block.Type == "CERTIFICATE":
			hasCertificate = true
		case block.Type == "ENCRYPTED PRIVATE KEY" || block.Headers["DEK-Info"] != "":
			return nil, invalid(file, errors.New("the key is encrypted; decrypt it, for example with openssl pkey, and protect it with file permissions"))
		case strings.HasSuffix(block.Type, "PRIVATE KEY"):
			if key := parseKey(block.Bytes); key != nil {
				return key, nil
			}
			return nil, invalid(file, errors.New("the key cannot be read; it must be an RSA, ECDSA or Ed25519 key in PKCS#8, PKCS#1 or SEC 1"))
		}
	}
	if hasCertificate {
		return nil, invalid(file, errors.New("found a certificate instead of the key; are two files swapped?"))
	}
	return nil, invalid(file, errors.New("the file contains no PEM private key (expected a BEGIN PRIVATE KEY line)"))
}

// parseKey parses a private key in PKCS#8, PKCS#1 or SEC 1 form. It returns nil if that fails.
func parseKey(der []byte) crypto.Signer {
	if key, err := x509.ParsePKCS8PrivateKey(der); err == nil {
		signer, _ := key.(crypto.Signer)
		return signer
	}
	if key, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return key
	}
	if key, err := x509.ParseECPrivateKey(der); err == nil {
		return key
	}
	return nil
}
