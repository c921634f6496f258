package standby

import "context"

type primaryOnlyKey struct{}

// PrimaryOnly returns a context for which Options.Reads does not count.
func PrimaryOnly(ctx context.Context) context.Context {
	return context.WithValue(ctx, primaryOnlyKey{}, true)
}

// allowsReads reports whether a read may be served in any role.
func (s *Site) allowsReads(ctx context.Context) bool {
	return s.cfg.Reads && ctx.Value(primaryOnlyKey{}) == nil
}
