package podtest

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"go.yaml.in/yaml/v3"
)

// object has the fields of Deployments, StatefulSets, Services and PodDisruptionBudgets that the controller implements.
type object struct {
	Kind     string
	Metadata struct{ Name string }
	Spec     struct {
		Replicas        int
		MinReadySeconds int `yaml:"minReadySeconds"`
		Strategy        struct {
			RollingUpdate struct {
				MaxSurge       int `yaml:"maxSurge"`
				MaxUnavailable int `yaml:"maxUnavailable"`
			} `yaml:"rollingUpdate"`
		}
		UpdateStrategy struct{ Type string } `yaml:"updateStrategy"`
		Template       struct{ Spec podSpec }

		Selector                 selector
		PublishNotReadyAddresses bool `yaml:"publishNotReadyAddresses"`
		MaxUnavailable           int  `yaml:"maxUnavailable"`
	}
}

// selector selects pods by their label app, which must be the name of their workload.
type selector struct {
	App         string
	MatchLabels struct{ App string } `yaml:"matchLabels"`
}

func (s selector) selects(w *workload) bool { return s.App == w.name || s.MatchLabels.App == w.name }

type podSpec struct {
	GraceSeconds int `yaml:"terminationGracePeriodSeconds"`
	Affinity     struct {
		Anti struct {
			Required []any `yaml:"requiredDuringSchedulingIgnoredDuringExecution"`
		} `yaml:"podAntiAffinity"`
	}
	Containers []containerSpec
	Volumes    []struct {
		Name   string
		Secret struct {
			Name string `yaml:"secretName"`
		}
	}
}

type containerSpec struct {
	Args  []string
	Ports []struct {
		Name   string
		Number int `yaml:"containerPort"`
	}
	Mounts []struct {
		Name string
		Path string `yaml:"mountPath"`
	} `yaml:"volumeMounts"`
	Startup   *probe `yaml:"startupProbe"`
	Readiness *probe `yaml:"readinessProbe"`
}

type probe struct {
	HTTPGet struct {
		Path string
		Port string // its name
	} `yaml:"httpGet"`
	InitialDelaySeconds int `yaml:"initialDelaySeconds"`
	PeriodSeconds       int `yaml:"periodSeconds"`
	TimeoutSeconds      int `yaml:"timeoutSeconds"`
}

func parseManifest(text string) (objects []object, _ error) {
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var o object
		if err := decoder.Decode(&o); errors.Is(err, io.EOF) {
			return objects, nil
		} else if err != nil {
			return nil, fmt.Errorf("invalid manifest: %w", err)
		}
		objects = append(objects, o)
	}
}
