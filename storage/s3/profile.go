package s3

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"
)

// maxRoleChain limits the length of a chain of source_profile settings, which also stops a cycle.
const maxRoleChain = 8

// profile is a section of the AWS config and credentials files. The SDK handles only profiles that use SSO. This package handles
// the others, because the SDK truncates keys at # and ;, ignores role_arn, and runs a credential_process without a deadline or quoting.
type profile struct {
	name     string
	settings map[string]string
}

// readProfile merges a profile from both files. It skips a file that it cannot read, which the SDK then reports.
func readProfile(name string) profile {
	p := profile{name: name, settings: map[string]string{}}
	if name == "default" {
		p.merge("AWS_CONFIG_FILE", "config", name)
	}
	p.merge("AWS_CONFIG_FILE", "config", "profile "+name)
	p.merge("AWS_SHARED_CREDENTIALS_FILE", "credentials", name)
	return p
}

func (p profile) merge(variable, fileName, section string) {
	path := os.Getenv(variable)
	if home, err := os.UserHomeDir(); path == "" && err == nil {
		path = filepath.Join(home, ".aws", fileName)
	}
	file, err := ini.LoadSources(ini.LoadOptions{SpaceBeforeInlineComment: true, IgnoreContinuation: true}, path)
	if err == nil {
		maps.Copy(p.settings, file.Section(section).KeysHash())
	}
}

// hasKeys reports whether the profile has static keys or uses SSO.
func (p profile) hasKeys() bool {
	return p.settings["aws_access_key_id"] != "" || p.settings["sso_role_name"] != ""
}

func (p profile) hasStaticKeys() bool {
	return p.settings["aws_access_key_id"] != "" && p.settings["aws_secret_access_key"] != ""
}

// fileKeys are the static keys of a profile. They always count as expired, so that a change of the files takes effect at once.
type fileKeys struct{ credentials.Static }

// IsExpired implements credentials.Provider.
func (*fileKeys) IsExpired() bool { return true }

// assumesRole reports whether the profile's role must be assumed. Tools that save a role's temporary keys leave role_arn next to them,
// so a role that cannot be assumed is ignored if the profile has other credentials.
func (p profile) assumesRole() bool {
	source := cmp.Or(p.settings["source_profile"], p.settings["credential_source"], p.settings["web_identity_token_file"])
	usable := source != "" && p.settings["mfa_serial"] == ""
	return p.settings["role_arn"] != "" && (usable || !p.hasKeys() && !p.runsProcess())
}

func (p profile) runsProcess() bool { return p.settings["credential_process"] != "" && !p.hasKeys() }

// ownProvider returns the provider of the profile's own credentials, ignoring any role.
func (p profile) ownProvider() credentials.Provider {
	switch {
	case p.runsProcess():
		return &processProvider{command: p.settings["credential_process"]}
	case p.hasStaticKeys():
		return &fileKeys{credentials.Static{Value: credentials.Value{
			AccessKeyID:     p.settings["aws_access_key_id"],
			SecretAccessKey: p.settings["aws_secret_access_key"],
			SessionToken:    p.settings["aws_session_token"],
			SignerType:      credentials.SignatureV4,
		}}}
	}
	return &credentials.FileAWSCredentials{Profile: p.name}
}

// fromProfile returns the credentials of a profile. depth is the number of source_profile settings that led to it.
func (c *credentialChain) fromProfile(cc *credentials.CredContext, p profile, depth int) (credentials.Provider, credentials.Value, error) {
	if !p.assumesRole() {
		return ownCredentials(cc, p)
	}
	var value credentials.Value
	source, err := c.roleProvider(cc, p, depth)
	if err == nil {
		value, err = source.RetrieveWithCredContext(cc)
	}
	if err == nil && value.AccessKeyID == "" {
		err = errors.New("STS returned no credentials")
	}
	if err != nil {
		return nil, value, fmt.Errorf("assume the role of the AWS profile %q: %s", p.name, c.redact(err.Error()))
	}
	return source, value, nil
}

// ownCredentials returns the profile's own credentials, ignoring any role.
func ownCredentials(cc *credentials.CredContext, p profile) (credentials.Provider, credentials.Value, error) {
	source := p.ownProvider()
	value, err := source.RetrieveWithCredContext(cc)
	_, unreadable := errors.AsType[*fs.PathError](err)
	switch {
	case err == nil && value.AccessKeyID != "":
		return source, value, nil
	case p.runsProcess() || unreadable:
		return nil, value, fmt.Errorf("read the AWS profile %q: %w", p.name, err)
	}
	return nil, value, unusableProfile(p.name)
}

// unusableProfile returns an error that replaces the INI parser's, which would quote a line that may contain a secret key.
func unusableProfile(name string) error {
	return fmt.Errorf("the AWS profile %q is missing, malformed or has no valid credentials; check it with: aws configure list", name)
}

func (c *credentialChain) roleProvider(cc *credentials.CredContext, p profile, depth int) (credentials.Provider, error) {
	if p.settings["mfa_serial"] != "" {
		return nil, errors.New("mfa_serial needs a person to enter a code; use a credential_process or a role without MFA")
	}
	seconds, err := strconv.Atoi(cmp.Or(p.settings["duration_seconds"], "3600"))
	if err != nil {
		return nil, errors.New("duration_seconds must be a number")
	}
	region := cmp.Or(c.region, p.settings["region"], "us-east-1")
	if path := p.settings["web_identity_token_file"]; path != "" {
		readToken := func() (*credentials.WebIdentityToken, error) {
			token, err := os.ReadFile(path)
			c.latest.Store(&credentials.Value{SessionToken: string(token)})
			return &credentials.WebIdentityToken{Token: string(token), Expiry: seconds}, err
		}
		return &credentials.STSWebIdentity{STSEndpoint: stsEndpoint(region), RoleARN: p.settings["role_arn"], GetWebIDTokenExpiry: readToken}, nil
	}
	_, caller, err := c.roleCaller(cc, p, depth)
	if err != nil {
		return nil, err
	}
	c.latest.Store(&caller) // so that redact removes them if an STS error quotes them
	return &credentials.STSAssumeRole{STSEndpoint: stsEndpoint(region), Options: credentials.STSAssumeRoleOptions{
		AccessKey:       caller.AccessKeyID,
		SecretKey:       caller.SecretAccessKey,
		SessionToken:    caller.SessionToken,
		Location:        region,
		DurationSeconds: seconds,
		RoleARN:         p.settings["role_arn"],
		RoleSessionName: cmp.Or(p.settings["role_session_name"], "distributedcache"),
		ExternalID:      p.settings["external_id"],
	}}, nil
}

// roleCaller returns the credentials with which a profile assumes its role.
func (c *credentialChain) roleCaller(cc *credentials.CredContext, p profile, depth int) (credentials.Provider, credentials.Value, error) {
	name, source := p.settings["source_profile"], p.settings["credential_source"]
	switch {
	case depth == maxRoleChain:
		return nil, credentials.Value{}, errors.New("the source_profile settings form a cycle, or too long a chain")
	case name != "":
		next := readProfile(name)
		if name == p.name || next.hasKeys() {
			return ownCredentials(cc, next)
		}
		return c.fromProfile(cc, next, depth+1)
	case source == "Ec2InstanceMetadata", source == "EcsContainer":
		return fromMachine(cc)
	}
	return nil, credentials.Value{}, errors.New("role_arn needs source_profile, web_identity_token_file, " +
		"or a credential_source of Ec2InstanceMetadata or EcsContainer")
}

func stsEndpoint(region string) string {
	amazon := "https://sts." + region + ".amazonaws.com"
	if strings.HasPrefix(region, "cn-") {
		amazon += ".cn"
	}
	return cmp.Or(os.Getenv("AWS_ENDPOINT_URL_STS"), os.Getenv("AWS_ENDPOINT_URL"), amazon)
}
