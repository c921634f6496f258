package base

// next returns the smallest key after k.
func (k Key) next() Key { return Key{k.Primary, k.Secondary + "\x00"} }

// After returns the part of r that comes after key, in the direction of the
// scan. The zero key leaves r as it is.
func (r Range) After(key Key, reverse bool) Range {
	switch {
	case key.IsZero():
	case reverse:
		if r.End.IsZero() || key.Compare(r.End) < 0 {
			r.End = key
		}
	case key.Compare(r.Start) >= 0:
		r.Start = key.next()
	}
	return r
}

// Through returns the part of r up to and including key, in the direction of
// the scan. With the zero key that part is empty.
func (r Range) Through(key Key, reverse bool) Range {
	switch {
	case key.IsZero():
		if r.Start.IsZero() { // a zero End would mean unbounded, so use the smallest nonzero key
			r.Start.Primary = "\x00"
		}
		r.End = r.Start
	case reverse:
		if key.Compare(r.Start) > 0 {
			r.Start = key
		}
	case r.End.IsZero() || key.Compare(r.End) < 0:
		r.End = key.next()
	}
	return r
}

// AfterPrimary returns the part of r that follows all keys of a primary, in the direction of the scan.
func AfterPrimary(r Range, primary string, reverse bool) Range {
	if reverse {
		return r.After(Key{Primary: primary}, true)
	}
	if end := Primary(primary).End; end.Compare(r.Start) > 0 {
		r.Start = end
	}
	return r
}

// FirstPrimary returns the primary in which a scan of r starts, whether or not it has keys. It is empty if the bound
// of r does not specify one.
func FirstPrimary(r Range, reverse bool) string {
	switch {
	case !reverse:
		return r.Start.Primary
	case r.End.Secondary != "":
		return r.End.Primary
	}
	return ""
}

// InPrimary returns the part of r whose keys have the given primary. It may be empty.
func InPrimary(r Range, primary string) Range {
	part := Primary(primary)
	if r.Start.Compare(part.Start) > 0 {
		part.Start = r.Start
	}
	if !r.End.IsZero() && r.End.Compare(part.End) < 0 {
		part.End = r.End
	}
	return part
}
