package script

func tableFunctions() map[string]native {
	return map[string]native{
		"concat": tableConcat,
		"getn":   func(m *machine, args arguments) { m.push(float64(args.table(1).length())) },
		"insert": tableInsert,
		"maxn":   tableMaxN,
		"remove": tableRemove,
		"sort":   tableSort,
	}
}

func tableConcat(m *machine, args arguments) {
	separator := args.textOr(2, "")
	t := args.table(1)
	first, last := args.integerOr(3, 1), args.integerOr(4, t.length())
	b := builder{m: m}
	for i := first; i <= last; i++ {
		m.step(1)
		s, ok := asString(t.at(i))
		if !ok {
			m.failCaller("invalid value (%s) at index %d in table for 'concat'", typeName(t.at(i)), i)
		}
		b.add(s)
		if i < last {
			b.add(separator)
		}
	}
	m.push(b.out.String())
}

func tableInsert(m *machine, args arguments) {
	t := args.table(1)
	end := t.length() + 1
	at := end
	if args.count() == 3 {
		at = args.integer(2)
	} else if args.count() != 2 {
		m.failCaller("wrong number of arguments to 'insert'")
	}
	if 1 <= at && at <= end && end <= len(t.array) {
		copy(t.array[at:end], t.array[at-1:])
	} else {
		for i := end; i > at; i-- {
			t.setAt(m, i, t.at(i-1))
		}
	}
	t.setAt(m, at, args.get(args.count()))
}

func tableRemove(m *machine, args arguments) {
	t := args.table(1)
	last := t.length()
	at := args.integerOr(2, last)
	if at < 1 || at > last {
		return
	}
	m.push(t.at(at))
	if last <= len(t.array) {
		copy(t.array[at-1:], t.array[at:last])
	} else {
		for i := at; i < last; i++ {
			t.setAt(m, i, t.at(i+1))
		}
	}
	t.setAt(m, last, nil)
}

func tableMaxN(m *machine, args arguments) {
	t := args.table(1)
	largest := 0.0
	for key, _ := t.next(m, nil); key != nil; key, _ = t.next(m, key) {
		if n, ok := key.(float64); ok && n > largest {
			largest = n
		}
	}
	m.push(largest)
}

func tableSort(m *machine, args arguments) {
	s := sorter{m: m, t: args.table(1)}
	if args.get(2) != nil {
		s.order = args.function(2)
	}
	const sortLevels = 16 // for the recursion of sort, below the calls of order
	m.frame.levels += sortLevels
	s.sort(1, s.t.length())
}

// sorter is a quicksort around the median of three. The sort is not stable, so only the same
// algorithm as in Redis leaves equal items in the same order.
type sorter struct {
	m     *machine
	t     *table
	order *function
}

func (s sorter) less(a, b value) bool {
	if s.order == nil {
		return s.m.less(a, b, false)
	}
	return truthy(s.m.invoke(s.order, a, b))
}

func (s sorter) swap(i, j int) {
	a, b := s.t.at(i), s.t.at(j)
	s.t.setAt(s.m, i, b)
	s.t.setAt(s.m, j, a)
}

// arrange puts two items in order, and reports whether it swapped them.
func (s sorter) arrange(i, j int) bool {
	reversed := s.less(s.t.at(j), s.t.at(i))
	if reversed {
		s.swap(i, j)
	}
	return reversed
}

func (s sorter) sort(first, last int) {
	for first < last {
		size, middle := last-first+1, (first+last)/2
		s.arrange(first, last)
		if size > 2 && !s.arrange(first, middle) {
			s.arrange(middle, last)
		}
		if size <= 3 {
			return
		}
		// Recursion into the smaller part bounds the depth.
		if split := s.partition(first, middle, last); split-first < last-split {
			s.sort(first, split-1)
			first = split + 1
		} else {
			s.sort(split+1, last)
			last = split - 1
		}
	}
}

// partition moves the item at middle to its final index, which it returns.
func (s sorter) partition(first, middle, last int) int {
	const inconsistent = "invalid order function for sorting"
	pivot := s.t.at(middle)
	s.swap(middle, last-1)
	for up, down := first+1, last-2; ; up, down = up+1, down-1 {
		for ; s.less(s.t.at(up), pivot); up++ {
			if up > last {
				s.m.failCaller(inconsistent)
			}
		}
		for ; s.less(pivot, s.t.at(down)); down-- {
			if down < first {
				s.m.failCaller(inconsistent)
			}
		}
		if down < up {
			s.swap(last-1, up)
			return up
		}
		s.swap(up, down)
	}
}
