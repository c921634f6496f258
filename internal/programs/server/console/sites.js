// The role of the site and its leader zones, on the Overview page.

import { get } from './api.js';
import { el } from './dom.js';
import { date, span, took } from './format.js';

const lag = (ns) => (ns > 0 && ns < 60e9 ? took(ns) : span(ns));

// roleBanner describes a site that is not the primary. healthy says that the diagnosis found no problem.
export function roleBanner(site, healthy) {
  if (site.role === 'superseded') return el('p', { class: 'banner bad' }, 'Superseded: another site is the primary, and this one refuses data calls.');
  if (site.role === 'drill') return el('p', { class: 'banner warn' }, 'Drill: this site accepts only test calls. Rebuild it as a standby afterward.');
  const facts = [site.transition, site.ended ? 'has all writes of the demoted primary' : `lag ${lag(site.lag_ns)}`,
    site.delay_ns && `delay ${lag(site.delay_ns)}`, site.time && `applied up to ${date(site.time)}`, site.error];
  return el('p', { class: 'banner ' + (healthy && !site.error ? 'good' : 'warn') }, `Standby: ${facts.filter(Boolean).join(', ')}. Writes go to the primary.`);
}

// leaderZoneParts shows nothing if no zone is preferred.
export async function leaderZoneParts() {
  const { leader_zones: zones } = await get('/api/cluster/settings');
  return zones?.length ? el('p', {}, `Leader zones: ${zones.join(', then ')}`) : [];
}
