package main

import (
	"crypto/sha256"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"strings"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// imageUser is the user and group of the image, and of the pods of the chart.
const imageUser = 65532

// object is a JSON object. Its keys are encoded in order.
type object = map[string]any

// encode returns the JSON of a literal of this program, which cannot fail.
func encode(literal any) []byte {
	data, _ := json.Marshal(literal)
	return data
}

// writeImage writes an image with one layer, as a tar file of an OCI image layout.
func (r release) writeImage(b *build) error {
	root, err := rootFilesystem(b).tar(r.at)
	if err != nil {
		return err
	}
	layer, err := compress(root)
	if err != nil {
		return err
	}
	const media, reference = "application/vnd.oci.image.", "cache_server:" + version
	layout := files{"oci-layout": regular(encode(object{"imageLayoutVersion": "1.0.0"}))}
	addBlob := func(kind string, data []byte) object {
		layout[blobPath(data)] = regular(data)
		return object{"mediaType": media + kind, "digest": digest(data), "size": len(data)}
	}
	config := encode(r.imageConfig(b, digest(root)))
	manifest := addBlob("manifest.v1+json", encode(object{
		"schemaVersion": 2,
		"mediaType":     media + "manifest.v1+json",
		"config":        addBlob("config.v1+json", config),
		"layers":        []object{addBlob("layer.v1.tar+gzip", layer)},
	}))
	manifest["platform"] = object{"os": b.system, "architecture": b.processor}
	// containerd looks an image up by the expanded form of its short name.
	manifest["annotations"] = object{"org.opencontainers.image.ref.name": version, "io.containerd.image.name": "docker.io/library/" + reference}
	layout["index.json"] = regular(encode(object{"schemaVersion": 2, "mediaType": media + "index.v1+json", "manifests": []object{manifest}}))
	// Without containerd, docker load reads this file instead of the index.
	layout["manifest.json"] = regular(encode([]object{{"Config": blobPath(config), "RepoTags": []string{reference}, "Layers": []string{blobPath(layer)}}}))
	layout.addParents()
	data, err := layout.tar(r.at)
	if err != nil {
		return err
	}
	return r.write(fmt.Sprintf("cache_server-%s-%s-%s.oci.tar", version, b.system, b.processor), data)
}

func digest(data []byte) string   { return fmt.Sprintf("sha256:%x", sha256.Sum256(data)) }
func blobPath(data []byte) string { return "blobs/" + strings.Replace(digest(data), ":", "/", 1) }

func (r release) imageConfig(b *build, layerDigest string) object {
	return object{
		"created":      r.at,
		"os":           b.system,
		"architecture": b.processor,
		"rootfs":       object{"type": "layers", "diff_ids": []string{layerDigest}},
		"history":      []object{{"created": r.at, "created_by": "make dist"}},
		"config": object{
			"User":         fmt.Sprintf("%d:%[1]d", imageUser),
			"Entrypoint":   []string{"/cache_server", "--default=listen-address=0.0.0.0", "--default=data-dir=/data/cache", "--default=backup-root=/data/backups", "--default=log-dir="},
			"Env":          []string{"PATH=/"},
			"Volumes":      map[string]object{"/data": {}},
			"ExposedPorts": map[string]object{"8080/tcp": {}, "9080/tcp": {}, "9090/tcp": {}, "6379/tcp": {}, "26379/tcp": {}},
			"StopSignal":   "SIGTERM",
			"Labels": object{
				"org.opencontainers.image.title":    "cache_server",
				"org.opencontainers.image.version":  version,
				"org.opencontainers.image.revision": r.commit,
			},
		},
	}
}

// rootFilesystem returns the files of the image. Its user can write only to /data and /tmp.
func rootFilesystem(b *build) files {
	all := files{
		"data/":      {mode: 0o755, owner: imageUser},
		"tmp/":       {mode: 0o1777},
		"etc/passwd": regular(fmt.Appendf(nil, "cache:x:%d:%[1]d::/data:/sbin/nologin\n", imageUser)),
		"etc/group":  regular(fmt.Appendf(nil, "cache:x:%d:\n", imageUser)),

		"etc/ssl/certs/ca-certificates.crt": regular(rootCertificates()),
	}
	all.add("", b.programs)
	all.add(noticesDir, b.notices)
	all.addParents()
	return all
}

// rootCertificates returns Mozilla's roots, in the version that go.mod pins. The build machine's own might include a
// private CA. Roots that Mozilla is phasing out are omitted, because PEM cannot express their cutoff dates.
func rootCertificates() []byte {
	text := []byte("# The root certificates of Mozilla NSS, under the Mozilla Public License 2.0: https://mozilla.org/MPL/2.0/\n")
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return text
}
