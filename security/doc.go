// Package security loads and validates the TLS certificates that cluster nodes use
// to authenticate each other. It does not open connections itself.
//
// [TLS] and [LoadTLS] read credentials from files or a provider. [NodeURI] defines
// the node identity carried in a certificate. [DevCA] issues certificates for
// development and tests.
//
// # Guarantees
//
//   - Accepted credentials are usable: the files parse, the key matches the
//     certificate, and the certificate is signed by the CA, currently valid,
//     allowed for both client and server authentication, and lists at least one
//     host.
//   - Every error wraps cache.ErrInvalid, names the file, and suggests a fix.
//     Errors never include the contents of a key file.
//   - Files that contain a private key are created with mode 0600.
//
// The package starts no goroutines. Its one lock, fileCredentials.reading, is held
// while files are reloaded, and callers never wait for it.
package security
