package base

import (
	"cmp"
	"runtime"
	"runtime/debug"
	"strings"
	"time"
)

// ModulePath is the path of this module.
const ModulePath = "github.com/distributedcache/cache"

// ModuleVersion is the version of this module. Between two releases it is the next version with the suffix -dev. It is a constant
// because the build information of a program has no version for a source tree without git, or for a module at a local path.
const ModuleVersion = "0.7.0"

// BuildInfo describes the running binary.
type BuildInfo struct {
	Version    string `json:"version"`            // module version, such as "0.1.0"
	Revision   string `json:"revision,omitempty"` // VCS commit, if known
	Go         string `json:"go"`
	DataFormat int    `json:"data_format"` // format version of the data directory
}

// ReadBuildInfo returns what the program knows of its own build; DataFormat is left to the caller.
func ReadBuildInfo() BuildInfo {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return BuildInfo{Version: ModuleVersion, Go: runtime.Version()}
	}
	return buildInfo(info)
}

func buildInfo(info *debug.BuildInfo) BuildInfo {
	b := BuildInfo{Version: ModuleVersion, Go: info.GoVersion}
	if info.Main.Path == ModulePath {
		b.Revision = cmp.Or(revision(info.Settings), commitOf(info.Main.Version))
		return b
	}
	for _, dep := range info.Deps {
		if dep.Path != ModulePath {
			continue
		}
		if dep.Replace != nil {
			dep = dep.Replace
		}
		b.Revision = commitOf(dep.Version)
	}
	return b
}

// revision returns the abbreviated commit in the build settings, followed by "+" if the working tree had uncommitted changes.
func revision(settings []debug.BuildSetting) (commit string) {
	changed := ""
	for _, s := range settings {
		switch {
		case s.Key == "vcs.revision":
			commit = s.Value[:min(len(s.Value), 12)]
		case s.Key == "vcs.modified" && s.Value == "true":
			changed = "+"
		}
	}
	if commit == "" {
		return ""
	}
	return commit + changed
}

// commitOf returns the commit in a pseudo-version such as v0.1.1-0.20260102150405-0123456789ab. It returns "" for a tagged version.
func commitOf(version string) string {
	const second, digits = "20060102150405", 12
	version, _, _ = strings.Cut(version, "+")
	dash := strings.LastIndexByte(version, '-')
	if dash < len(second) || len(version) != dash+1+digits {
		return ""
	}
	if _, err := time.Parse(second, version[dash-len(second):dash]); err != nil {
		return ""
	}
	return version[dash+1:]
}
