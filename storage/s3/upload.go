package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"github.com/distributedcache/cache/internal/base"
)

// Put stores an object. After an error, the object is either absent or complete. If the bucket's policy demands
// If-None-Match, an object cannot be replaced with other data, and the attempt fails with cache.ErrConflict.
func (s *Store) Put(ctx context.Context, name string, data []byte) error {
	if len(data) > maxObjectBytes {
		return s.tooLarge(name, int64(len(data)))
	}
	// Some policies demand If-None-Match and some services reject it, so the header is sent only after a denial.
	if s.createOnly.Load() {
		if err := s.upload(ctx, name, data, true); !denied(err) && !exists(err) {
			return s.explain(ctx, "put", name, err)
		}
	}
	refusal := s.upload(ctx, name, data, false)
	if refusal == nil {
		s.createOnly.Store(false) // the policy may have changed
	}
	if !denied(refusal) {
		return s.explain(ctx, "put", name, refusal)
	}
	switch err := s.upload(ctx, name, data, true); {
	case err == nil:
		s.createOnly.Store(true)
		return nil
	case exists(err):
		s.createOnly.Store(true)
		return s.confirm(ctx, name, data)
	}
	return s.explain(ctx, "put", name, refusal)
}

// CreatesOnly reports whether the latest [Store.Put] has found that the bucket's policy demands If-None-Match. A Put of an
// existing object with the same data then succeeds without changing the object's age.
func (s *Store) CreatesOnly() bool { return s.createOnly.Load() }

func (s *Store) upload(ctx context.Context, name string, data []byte, ifAbsent bool) error {
	opts := minio.PutObjectOptions{
		DisableContentSha256: true, // disables only chunked signing, which some services lack
		ServerSideEncryption: s.encryption,
	}
	if ifAbsent {
		opts.SetMatchETagExcept("*")
	}
	md5Sum, sha256Sum := md5.Sum(data), sha256.Sum256(data)
	_, err := s.client.PutObject(ctx, s.bucket, s.prefix+name, bytes.NewReader(data), int64(len(data)),
		base64.StdEncoding.EncodeToString(md5Sum[:]), hex.EncodeToString(sha256Sum[:]), opts)
	return err
}

// confirm succeeds if the existing object has the same data. An earlier attempt may have stored it and lost the response.
func (s *Store) confirm(ctx context.Context, name string, data []byte) error {
	stored, err := s.Get(ctx, name)
	if err == nil && !bytes.Equal(stored, data) {
		return fmt.Errorf("put %s/%s: %w: the object exists with other data, and the bucket forbids replacing it", s, name, base.ErrConflict)
	}
	return err
}

func denied(err error) bool {
	response, _ := errors.AsType[minio.ErrorResponse](err)
	return response.Code == minio.AccessDenied
}

func exists(err error) bool {
	response, _ := errors.AsType[minio.ErrorResponse](err)
	return response.StatusCode == http.StatusPreconditionFailed
}

// encryption sets the headers of server-side encryption, if any. The SDK's own types lack aws:kms:dsse.
type encryption struct {
	algorithm string
	keyID     string
}

// Type implements encrypt.ServerSide.
func (e encryption) Type() encrypt.Type {
	if e.usesKMS() {
		return encrypt.KMS
	}
	return encrypt.S3
}

func (e encryption) usesKMS() bool { return e.algorithm == "aws:kms" || e.algorithm == "aws:kms:dsse" }

// Marshal implements encrypt.ServerSide.
func (e encryption) Marshal(h http.Header) {
	if e.algorithm != "" {
		h.Set(encrypt.SseGenericHeader, e.algorithm)
	}
	if e.keyID != "" {
		h.Set(encrypt.SseKmsKeyID, e.keyID)
	}
}
