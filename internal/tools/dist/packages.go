package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// noticesDir is not under /usr/share/doc, which minimal systems leave out when they install a package.
const noticesDir = "usr/share/cache_server"

// writePackages has nfpm write the deb and the rpm.
func (r release) writePackages(b *build) error {
	all, err := packageFiles(b)
	if err != nil {
		return err
	}
	stage, err := os.MkdirTemp("", "dist")
	if err != nil {
		return err
	}
	defer os.RemoveAll(stage)
	contents, err := stageContents(stage, all)
	if err != nil {
		return err
	}
	// Debian allows no underscore in the name of a package.
	for format, name := range map[string]string{"deb": "cache-server", "rpm": "cache_server"} {
		config := filepath.Join(stage, "nfpm.yaml")
		if err := os.WriteFile(config, encode(r.nfpmConfig(name, b, contents)), 0o600); err != nil {
			return err
		}
		target := filepath.Join(r.dir, fmt.Sprintf("cache_server-%s-%s-%s.%s", version, b.system, b.processor, format))
		env := []string{fmt.Sprint("SOURCE_DATE_EPOCH=", r.at.Unix())}
		if _, err := run(env, "nfpm", "package", "--config", config, "--packager", format, "--target", target); err != nil {
			return err
		}
	}
	return nil
}

func packageFiles(b *build) (files, error) {
	deploy := files{}
	err := errors.Join(
		deploy.read(deployDir, "", visible),
		deploy.read(deployDir+"/package", "package", visible),
		deploy.replace("cache.service", "ExecStart=/usr/local/bin/", "ExecStart=/usr/bin/"),
	)
	all := files{
		"etc/cache/config.yaml":                deploy["package/config.yaml"],
		"usr/lib/systemd/system/cache.service": deploy["cache.service"],
		noticesDir + "/cluster.yaml":           deploy["config.yaml"],
	}
	all.add("usr/bin", b.programs)
	all.add(noticesDir, b.notices)
	all.addParents()
	return all, err
}

// stageContents writes the files to a directory, and returns their entries in the configuration of nfpm.
func stageContents(stage string, all files) (contents []object, err error) {
	for i, name := range slices.Sorted(maps.Keys(all)) {
		entry := object{"dst": "/" + name, "file_info": object{"mode": all[name].mode}}
		if strings.HasSuffix(name, "/") {
			if name == "etc/cache/" || strings.HasPrefix(name, noticesDir) { // an rpm must not own the system's directories
				entry["type"] = "dir"
				contents = append(contents, entry)
			}
			continue
		}
		source := filepath.Join(stage, strconv.Itoa(i))
		if err := os.WriteFile(source, all[name].data, 0o600); err != nil {
			return nil, err
		}
		entry["src"] = source
		if strings.HasPrefix(name, "etc/") {
			entry["type"] = "config|noreplace"
		}
		contents = append(contents, entry)
	}
	return contents, nil
}

func (r release) nfpmConfig(name string, b *build, contents []object) object {
	scripts := object{}
	for _, script := range []string{"postinstall", "preremove", "postremove"} {
		scripts[script] = deployDir + "/package/" + script
	}
	return object{
		"name":        name,
		"version":     version,
		"arch":        b.processor,
		"section":     "database",
		"maintainer":  "The DistributedCache Authors",
		"license":     "MIT",
		"description": "Durable, replicated key-value store\nThe DistributedCache server, cache_server, and its command-line tool, cachectl.",
		"mtime":       r.at,
		"contents":    contents,
		"scripts":     scripts,
		"rpm":         object{"buildhost": "localhost"},
		"overrides": object{
			"deb": object{"depends": []string{"passwd"}, "recommends": []string{"ca-certificates"}},
			"rpm": object{"depends": []string{"/usr/sbin/useradd"}, "recommends": []string{"ca-certificates"}},
		},
	}
}
