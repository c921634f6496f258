package identity

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// config is the content of an identities file.
type config struct {
	OIDC         []issuerConfig    `yaml:"oidc"`
	Certificates []authorityConfig `yaml:"certificates"`
}

// issuerConfig is an entry of the section oidc.
type issuerConfig struct {
	Name       string   `yaml:"name"`
	Endpoint   endpoint `yaml:",inline"`
	Audience   string   `yaml:"audience"`
	Algorithms []string `yaml:"algorithms"`
	NameFrom   string   `yaml:"name_from"`
	Bindings   bindings `yaml:"bindings"`
}

// authorityConfig is an entry of the section certificates.
type authorityConfig struct {
	Name     string   `yaml:"name"`
	CAFile   string   `yaml:"ca_file"`
	CRLFile  string   `yaml:"crl_file"`
	NameFrom string   `yaml:"name_from"`
	Bindings bindings `yaml:"bindings"`
}

// signatureAlgorithms returns the supported algorithms. All are asymmetric, because an issuer's keys are public.
func signatureAlgorithms() []string {
	return []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"}
}

// parseConfig decodes and validates an identities file.
func parseConfig(text []byte) (config, error) {
	var c config
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	decoder.KnownFields(true)
	err := decoder.Decode(&c)
	if errors.Is(err, io.EOF) { // also the state of a file that is being rewritten
		return c, errors.New("the file is empty; write {} to accept no identities")
	}
	if err != nil {
		return c, explainYAML(text, err)
	}
	var more any
	if err := decoder.Decode(&more); more != nil || err != nil && !errors.Is(err, io.EOF) {
		return c, errors.New("unexpected second YAML document")
	}
	return c, c.validate()
}

// explainYAML rewords an error of the decoder, which names Go types but not invisible characters.
func explainYAML(text []byte, err error) error {
	invalid, ok := errors.AsType[*yaml.TypeError](err)
	if !ok {
		for _, cause := range [][2]string{
			{`(?m)^ *\t[ \t]*\S`, "is indented with a tab; YAML allows only spaces"},
			{`\x{a0}`, "contains a no-break space; replace it with a normal one"},
			{"(?m)^```", "is a Markdown fence; remove it"},
		} {
			if at := regexp.MustCompile(cause[0]).FindIndex(text); at != nil {
				return fmt.Errorf("line %d %s", 1+bytes.Count(text[:at[0]], []byte("\n")), cause[1])
			}
		}
		return err
	}
	message := strings.Join(invalid.Errors[:min(len(invalid.Errors), 5)], "; ")
	for _, rule := range [][2]string{
		{`field (\S+) not found in type [\w.]+`, "unknown key $1"},
		{`cannot unmarshal [^;]* into (\[\][\w.]+|identity\.bindings)`, "expected a list"},
		{`cannot unmarshal [^;]* into string`, "expected a single value"},
		{`cannot unmarshal [^;]* into [^;]*`, "expected keys with values"},
	} {
		message = regexp.MustCompile(rule[0]).ReplaceAllString(message, rule[1])
	}
	return errors.New(message)
}

func (c *config) validate() error {
	var errs []error
	names := map[string]bool{}
	validName := regexp.MustCompile(`^[\w.-]{1,32}$`) // no colon, which separates it from the subject
	check := func(section, name string, err error) {
		switch {
		case !validName.MatchString(name):
			err = errors.New("name must have 1 to 32 ASCII letters, digits, dots, dashes or underscores")
		case names[name]:
			err = errors.New("the name is used twice")
		}
		names[name] = true
		if err != nil {
			errs = append(errs, fmt.Errorf("%s %q: %w", section, name, err))
		}
	}
	for _, entry := range c.OIDC {
		check("oidc", entry.Name, entry.validate())
	}
	for _, entry := range c.Certificates {
		check("certificates", entry.Name, entry.validate())
	}
	return errors.Join(errs...)
}

func (c *issuerConfig) validate() error {
	// With jwks_url, the issuer is only a name. That of AD FS starts with http://.
	contacted := c.Endpoint.KeysURL == "" || c.Endpoint.Issuer == ""
	if err := checkURL(c.Endpoint.Issuer); err != nil && contacted {
		return fmt.Errorf("issuer: %w; for another kind of name, also set jwks_url", err)
	}
	if err := checkURL(c.Endpoint.KeysURL); err != nil && c.Endpoint.KeysURL != "" {
		return fmt.Errorf("jwks_url: %w", err)
	}
	if c.Audience == "" {
		return errors.New("audience is required, so that tokens for other services are rejected")
	}
	for _, algorithm := range c.Algorithms {
		if !slices.Contains(signatureAlgorithms(), algorithm) {
			return fmt.Errorf("algorithm %q is not allowed; choose from %s", algorithm, strings.Join(signatureAlgorithms(), ", "))
		}
	}
	return c.Bindings.validate()
}

func (c *authorityConfig) validate() error {
	if c.CAFile == "" {
		return errors.New("ca_file is required")
	}
	known := certificateFields()
	if c.NameFrom != "" && !slices.Contains(known, c.NameFrom) {
		return fmt.Errorf("name_from is %q; choose from %s", c.NameFrom, strings.Join(known, ", "))
	}
	for i, b := range c.Bindings {
		for field := range b.Match {
			if !slices.Contains(known, field) {
				return fmt.Errorf("binding %d: unknown certificate field %q; choose from %s", i+1, field, strings.Join(known, ", "))
			}
		}
	}
	return c.Bindings.validate()
}

// checkURL rejects a URL from which keys could be forged in transit.
func checkURL(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || u.User != nil {
		return errors.New("expected a URL without a password, such as https://login.example.com")
	}
	local := u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()
	if u.Scheme == "https" || u.Scheme == "http" && local {
		return nil
	}
	return fmt.Errorf("%s must use https", text)
}
