package transfer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"iter"
	"strings"
	"time"

	"github.com/distributedcache/cache/examples/client"
)

// ExportOptions describes the output of [Export].
type ExportOptions struct {
	Format    string // JSONL, the default, or CSV
	Delimiter byte   // of CSV; the default is a comma
	BOM       bool   // start with a byte order mark
}

// flushBytes is how much output is collected before it is written.
const flushBytes = 64 << 10

// Export writes items to w and returns the number of rows written. It writes only whole rows, even if it fails.
// It formats and writes one batch of items while the next one is read. Internal keys are left out.
func Export(w io.Writer, items iter.Seq2[client.Item, error], o ExportOptions) (written int, err error) {
	batches, stopped := make(chan []client.Item), make(chan struct{})
	var writeErr, readErr error
	go func() {
		defer close(stopped)
		written, writeErr = writeItems(w, func(yield func(client.Item) bool) {
			for batch := range batches {
				for _, item := range batch {
					if !yield(item) {
						return
					}
				}
			}
		}, o)
	}()
	var batch []client.Item
	size := 0
	flush := func() bool {
		select {
		case batches <- batch:
			batch, size = make([]client.Item, 0, len(batch)), 0
			return true
		case <-stopped:
			return false
		}
	}
	for item, err := range items {
		if readErr = err; err != nil {
			break
		}
		if isInternal(item.Key) {
			continue
		}
		batch, size = append(batch, item), size+item.Key.Bytes()+len(item.Value)
		if (len(batch) == batchRows || size >= batchBytes) && !flush() {
			break
		}
	}
	flush()
	close(batches)
	<-stopped
	return written, cmp.Or(writeErr, readErr)
}

// writeItems formats items and returns the number of rows written.
func writeItems(w io.Writer, items iter.Seq[client.Item], o ExportOptions) (written int, err error) {
	var out bytes.Buffer
	delimiter := cmp.Or(o.Delimiter, ',')
	if o.BOM {
		out.WriteString(byteOrderMark)
	}
	if o.Format == CSV {
		out.WriteString(strings.Join(fieldNames(), string(delimiter)) + "\n")
	}
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	rows := 0
	for item := range items {
		if o.Format == CSV {
			var line []byte
			line, err = appendCSV(out.AvailableBuffer(), item, delimiter)
			out.Write(line)
		} else {
			err = encoder.Encode(newJSONRow(item))
		}
		if err != nil {
			break
		}
		if rows++; out.Len() >= flushBytes {
			if _, err := out.WriteTo(w); err != nil {
				return written, err
			}
			written = rows
		}
	}
	if _, failed := out.WriteTo(w); failed != nil {
		return written, cmp.Or(err, failed)
	}
	return rows, err
}

func appendExpiry(b []byte, item client.Item) []byte {
	if item.ExpiresAt.IsZero() {
		return b
	}
	return item.ExpiresAt.UTC().AppendFormat(b, time.RFC3339Nano)
}
