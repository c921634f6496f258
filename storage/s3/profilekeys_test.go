package s3_test

import (
	"errors"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/s3test"
	"github.com/distributedcache/cache/storage/s3"
)

// The mock quotes the keys, and the store redacts only what equals the keys that it has signed with.
func TestKeysInFilesMayHaveCommentCharacters(t *testing.T) {
	for _, secret := range []string{"ab#cd", "ab;cd", `abcd\`} {
		for _, file := range []string{"credentials", "config"} {
			text := "[default]\naws_access_key_id = KEY#1\naws_secret_access_key = " + secret + "\naws_session_token = to;ken # a comment\n"
			writeFile(t, filepath.Join(emptyHome(t), ".aws", file), text)
			config := mock(t, func(w http.ResponseWriter, r *http.Request) {
				if !strings.Contains(r.Header.Get("Authorization"), "=KEY#1/") || r.Header.Get("X-Amz-Security-Token") != "to;ken" {
					t.Errorf("%s in %s: sent %v", secret, file, r.Header)
				}
				s3test.Refuse(w, http.StatusForbidden, "SignatureDoesNotMatch", "want ("+secret+")")
			})
			config.AccessKeyID, config.SecretAccessKey = "", ""
			store := s3test.Open(t, config)
			store.DialOnly(strings.TrimPrefix(config.Endpoint, "http://"))
			if err := store.Put(t.Context(), "a", nil); err == nil || !strings.Contains(err.Error(), "want ([redacted])") {
				t.Errorf("%s in %s: %v", secret, file, err)
			}
		}
	}
}

func TestDirectoryBucketsAreRefused(t *testing.T) {
	for _, config := range []s3.Config{
		{Bucket: "bank--usw2-az1--x-s3"},
		{Bucket: "bank--usw2-az1--xa-s3"}, // an access point
		{Bucket: "bank", Endpoint: "s3express-usw2-az1.us-west-2.amazonaws.com"},
	} {
		if err := config.Validate(); !errors.Is(err, base.ErrInvalid) || !strings.Contains(err.Error(), "general purpose bucket") {
			t.Errorf("%v: %v", config, err)
		}
	}
	if err := (s3.Config{Bucket: "bank--x-s3-prod"}).Validate(); err != nil {
		t.Error(err)
	}
}
