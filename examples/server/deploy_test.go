package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/distributedcache/cache/examples/flagvalue"
)

// takes wants the server to accept a command line that a file of examples/deploy has.
func takes(t *testing.T, file string, args []string) config {
	t.Helper()
	cfg, err := parseConfig(args, func(string) (string, bool) { return "", false })
	if err != nil {
		t.Errorf("%s: %q: %v", file, args, err)
	}
	return cfg
}

func deployed(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../deploy/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestSystemdUnit(t *testing.T) {
	const name = "cache.service"
	_, rest, _ := strings.Cut(deployed(t, name), "\nExecStart=")
	line, _, found := strings.Cut(rest, "\n")
	if !found {
		t.Fatal("there is no ExecStart")
	}
	line = strings.Replace(line, " --config /etc/cache/config.yaml", "", 1) // which the operator writes
	if cfg := takes(t, name, strings.Fields(line)[1:]); cfg.logDir != "" {
		t.Errorf("under systemd the log goes to stderr, not to %q", cfg.logDir)
	}
	if path, err := exec.LookPath("systemd-analyze"); err == nil {
		out, _ := exec.Command(path, "verify", "../deploy/"+name).CombinedOutput()
		for line := range strings.Lines(string(out)) { // it also complains of the program, which is not installed
			if strings.Contains(line, "Unknown") || strings.Contains(line, "Failed to parse") {
				t.Errorf("%s", line)
			}
		}
	}
}

func TestContainerfile(t *testing.T) {
	const name = "Containerfile"
	_, rest, _ := strings.Cut(deployed(t, name), "\nENTRYPOINT ")
	var args []string
	if err := json.Unmarshal([]byte(rest), &args); err != nil {
		t.Fatal(err)
	}
	takes(t, name, append(args[1:], "--auth=false"))
}

func TestKubernetesManifests(t *testing.T) {
	const name = "kubernetes.yaml"
	type object struct {
		Kind     string
		Metadata struct{ Name string }
		Spec     struct {
			ServiceName         string `yaml:"serviceName"`
			PodManagementPolicy string `yaml:"podManagementPolicy"`
			Template            struct {
				Spec struct {
					SecurityContext map[string]any `yaml:"securityContext"`
					Containers      []struct {
						Args            []string
						Env             []struct{ Name, Value string }
						SecurityContext map[string]any `yaml:"securityContext"`
					}
				}
			}
		}
	}
	var set object
	services := map[string]bool{}
	for dec := yaml.NewDecoder(strings.NewReader(deployed(t, name))); ; {
		var o object
		if err := dec.Decode(&o); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		services[o.Metadata.Name] = services[o.Metadata.Name] || o.Kind == "Service"
		if o.Kind == "StatefulSet" {
			set = o
		}
	}
	if !services[set.Spec.ServiceName] || set.Spec.PodManagementPolicy != "Parallel" {
		t.Fatalf("%+v, services %v", set, services)
	}
	pod := set.Spec.Template.Spec
	// What the standard "restricted" of Kubernetes asks for; without it pods are refused.
	for want, have := range map[string]any{
		"true": pod.SecurityContext["runAsNonRoot"], "map[type:RuntimeDefault]": pod.SecurityContext["seccompProfile"],
		"false": pod.Containers[0].SecurityContext["allowPrivilegeEscalation"], "map[drop:[ALL]]": pod.Containers[0].SecurityContext["capabilities"],
	} {
		if fmt.Sprint(have) != want {
			t.Errorf("a pod may not start under the standard restricted: %v, want %s", have, want)
		}
	}
	var args []string
	for _, arg := range pod.Containers[0].Args {
		args = append(args, strings.ReplaceAll(arg, "$(POD_NAME)", "cache-0"))
	}
	cfg := takes(t, name, args)
	if seeds := flagvalue.List(cfg.cluster.seeds); cfg.cluster.expect != len(seeds) || !strings.HasPrefix(seeds[0], cfg.advertise+":") || cfg.listenAddress != "0.0.0.0" {
		t.Errorf("%d servers are expected, the seeds are %v and this one is at %s", cfg.cluster.expect, seeds, cfg.advertise)
	}
	for name, want := range map[string]string{"CACHECTL_TOKEN_FILE": cfg.dataDir + "/admin.token", "CACHECTL_SERVER": "https://localhost:" + cfg.port.String()} {
		if !slices.Contains(pod.Containers[0].Env, struct{ Name, Value string }{name, want}) {
			t.Errorf("cachectl in a pod needs %s=%s", name, want)
		}
	}
}
