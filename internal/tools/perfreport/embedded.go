package main

import (
	"slices"
	"time"
)

// largerCache is the column of a node whose read cache holds the smaller data set twice: for gets and for scans.
const largerCache = "384 MiB"

// compactionWarmUpFactor lengthens the warm-up of scans on an overwritten store, so that it covers the compaction that they trigger.
const compactionWarmUpFactor = 4

// embeddedStore is one data set of the comparison with Badger and bbolt, and the loads that run on it.
type embeddedStore struct {
	fill  string
	loads []load
}

func (s *session) embedded() part {
	usual, large := s.keysFlag(500_000), s.keysFlag(1_500_000)
	read := "--clients 2 --warmup " + s.duration.String() // the caches need time to adapt to each load
	get := func(row, keys string) load { return load{row, keys + "--mix get " + read} }
	scan := func(row, keys string) load { return load{row, keys + "--mix scan " + read} }
	agedScan := scan("Scan, overwritten", usual)
	agedScan.flags += " --warmup " + (compactionWarmUpFactor * s.duration).String()
	put := load{"Put of 4 KiB, 64 callers", s.keysFlag(150_000) + "--mix put --value-bytes 4096"}
	stores := []embeddedStore{
		{usual, []load{get("Get", usual), scan("Scan", usual)}},
		{usual + "--aged", []load{get("Get, overwritten", usual), agedScan}},
		{large, []load{get("Get, 1.5 million keys", large), scan("Scan, 1.5 million keys", large)}},
	}
	p := part{
		name:     "embedded",
		unit:     perSecond,
		duration: s.duration,
		fillTime: 10 * time.Minute,
		columns: []column{
			{title: defaults}, {title: largerCache}, {title: "Badger"}, {title: "bbolt"},
			ratio(defaults, "Badger"), ratio(largerCache, "Badger"), ratio(largerCache, "bbolt"),
		},
	}
	for i, store := range stores {
		p.rows = append(p.rows, rowsOf(store.loads...)...)
		withPut := store.loads
		if i == 0 {
			withPut = append(slices.Clone(withPut), put)
		}
		p.jobs = append(p.jobs,
			s.peers(defaults, "-standalone -systems cache", store.fill, withPut...),
			s.peers(largerCache, "-standalone -systems cache -read-cache 384", store.fill, store.loads...),
			s.peers("Badger", "-standalone -systems badger", store.fill, withPut...),
			s.peers("bbolt", "-standalone -systems bbolt", store.fill, store.loads...),
		)
	}
	p.rows = append(p.rows, put.row)
	return p
}
