// Package identity maps client certificates and OIDC bearer tokens to roles, as an identities file describes.
//
// A credential is verified once, and its verdict is cached together with a generation number. Each change of the file, a CA, a
// revocation list or an issuer's keys starts a new generation. The next use of a credential then verifies it again, from memory.
// Changes therefore reach open connections and running watches, and a permission check never waits for a disk or an issuer.
//
// go-oidc verifies tokens. Its RemoteKeySet is not used, because it trusts a withdrawn key until it sees an unknown one, and
// contacts the issuer for every bad signature. See keySource.
//
// Locks: keySource.mu and credentials.mu are leaves.
package identity
