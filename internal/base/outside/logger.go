package outside

import (
	"context"
	"fmt"
	"log/slog"
	"reflect"
)

// Logger returns a logger whose records reach the handler of origin through the relay.
func (r *Relay) Logger(origin *slog.Logger) *slog.Logger {
	return slog.New(&handler{Handler: origin.Handler(), relay: r, origin: origin})
}

// Origin returns the logger that Relay.Logger wrapped to create l. It returns any other logger unchanged.
func Origin(l *slog.Logger) *slog.Logger {
	if h, ok := l.Handler().(*handler); ok && h.origin != nil {
		return h.origin
	}
	return l
}

type handler struct {
	slog.Handler
	relay  *Relay
	origin *slog.Logger // nil once attributes or a group were added
}

// Handle implements slog.Handler. It discards the wrapped handler's errors, as a logger does, and also its panics.
func (h *handler) Handle(ctx context.Context, record slog.Record) error {
	own := slog.NewRecord(record.Time, record.Level, record.Message, record.PC)
	for attr := range record.Attrs {
		own.AddAttrs(slog.Attr{Key: attr.Key, Value: detach(attr.Value.Resolve())})
	}
	h.relay.Do(func() { run(func() error { return h.Handler.Handle(ctx, own) }, func(error) {}) })
	return nil
}

// detach returns a value that the caller cannot modify while the record waits in the backlog. It copies a slice, and formats a map or
// a non-error pointer as a string.
func detach(value slog.Value) slog.Value {
	if value.Kind() != slog.KindAny {
		return value
	}
	_, isError := value.Any().(error)
	switch v := reflect.ValueOf(value.Any()); {
	case v.Kind() == reflect.Slice && v.Len() > 0:
		return slog.AnyValue(reflect.AppendSlice(reflect.Zero(v.Type()), v).Interface())
	case v.Kind() == reflect.Map, v.Kind() == reflect.Pointer && !isError:
		return slog.StringValue(fmt.Sprintf("%+v", value.Any()))
	}
	return value
}

// WithAttrs implements slog.Handler.
func (h *handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &handler{Handler: h.Handler.WithAttrs(attrs), relay: h.relay}
}

// WithGroup implements slog.Handler.
func (h *handler) WithGroup(name string) slog.Handler {
	return &handler{Handler: h.Handler.WithGroup(name), relay: h.relay}
}
