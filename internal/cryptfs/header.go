package cryptfs

import (
	"bytes"
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/bits"

	"github.com/distributedcache/cache/internal/base"
)

// An encrypted file consists of a header, followed by ciphertext of the same length as the plaintext. Numbers are big-endian.
// The columns are offset, length and meaning:
//
//	 0  8  magic
//	 8  1  version
//	 9  1  cipher
//	10  2  zero
//	12  4  id of the data key
//	16 32  salt, random
//	48 16  first half of the HMAC-SHA-256 of the preceding bytes
const (
	magic       = "\x89DCENC\r\n"
	headerBytes = 64
	saltAt      = 16
	macAt       = 48

	headerVersion = 1
	// cipherCTR is AES-256 in counter mode. Byte p of the contents uses the file's first counter block plus p/16.
	cipherCTR = 1
	// cipherSegments is AES-256-GCM in segments; see segments.go.
	cipherSegments = 2

	derivation = "dcache file v1"
	// KeyBytes is the length of a data key, and of the master key in a key file.
	KeyBytes = 32
)

// fileKey is the cipher of one file, derived from a data key and the salt in the file's header.
type fileKey struct {
	id     uint32 // of the data key
	block  cipher.Block
	hi, lo uint64 // the first counter block
}

// derive derives the key of a file from a data key and the file's header. It also returns the MAC that the header must have.
func derive(dataKey, header []byte) (k fileKey, mac []byte, err error) {
	okm, err := hkdf.Key(sha256.New, dataKey, header[saltAt:macAt], derivation, 32+aes.BlockSize+32)
	if err != nil {
		return k, nil, err
	}
	if k.block, err = aes.NewCipher(okm[:32]); err != nil {
		return k, nil, err
	}
	k.id = binary.BigEndian.Uint32(header[12:])
	k.hi, k.lo = binary.BigEndian.Uint64(okm[32:]), binary.BigEndian.Uint64(okm[40:])
	h := hmac.New(sha256.New, okm[48:])
	h.Write(header[:macAt])
	return k, h.Sum(nil)[:headerBytes-macAt], nil
}

// newHeader returns the header of a new file and its keys.
func newHeader(kind byte, id uint32, dataKey []byte) (header [headerBytes]byte, k fileKey, err error) {
	copy(header[:], magic)
	header[8], header[9] = headerVersion, kind
	binary.BigEndian.PutUint32(header[12:], id)
	_, _ = rand.Read(header[saltAt:macAt]) // never fails
	k, mac, err := derive(dataKey, header[:])
	copy(header[macAt:], mac)
	return header, k, err
}

// readHeader verifies a header and returns the key of its file. kind is the expected cipher. The error wraps ErrCorrupt if the
// header does not verify, and ErrInvalid if a newer version wrote it.
func readHeader(kind byte, header []byte, dataKeys map[uint32][]byte) (k fileKey, err error) {
	id := binary.BigEndian.Uint32(header[12:])
	if key, known := dataKeys[id]; known {
		k, mac, err := derive(key, header)
		if err != nil || !hmac.Equal(mac, header[macAt:headerBytes]) || !bytes.HasPrefix(header, []byte(magic)) {
			return k, cmp.Or(err, errCorruptHeader())
		}
		if header[8] != headerVersion || header[9] != kind {
			return k, fmt.Errorf("%w: encrypted by a newer version (%d, %d)", base.ErrInvalid, header[8], header[9])
		}
		return k, nil
	}
	// The key ID is unknown. If the header verifies with the ID of a known key, only the ID is corrupt.
	for knownID, key := range dataKeys {
		patched := bytes.Clone(header)
		binary.BigEndian.PutUint32(patched[12:], knownID)
		if _, mac, err := derive(key, patched); err == nil && hmac.Equal(mac, header[macAt:headerBytes]) {
			return k, errCorruptHeader()
		}
	}
	return k, fmt.Errorf("%w: encrypted with data key %d, which is not in %s; the file is corrupt, or the two come from different directories or points in time", base.ErrCorrupt, id, KeysFile)
}

func errCorruptHeader() error {
	return fmt.Errorf("%w: the header of an encrypted file is corrupt", base.ErrCorrupt)
}

// stream returns the keystream of the contents, starting at the offset off.
func (k fileKey) stream(off int64) cipher.Stream {
	lo, carry := bits.Add64(k.lo, uint64(off)/aes.BlockSize, 0)
	var iv [aes.BlockSize]byte
	binary.BigEndian.PutUint64(iv[:], k.hi+carry)
	binary.BigEndian.PutUint64(iv[8:], lo)
	s := cipher.NewCTR(k.block, iv[:])
	if skip := off % aes.BlockSize; skip > 0 {
		var discarded [aes.BlockSize]byte
		s.XORKeyStream(discarded[:skip], discarded[:skip])
	}
	return s
}
