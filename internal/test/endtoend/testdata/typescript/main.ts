// Calls a server through the generated client, which sends the declared default of each omitted parameter.
import {ApiError, ErrorResponse, KeysService as keys, MonitoringService as monitoring, OpenAPI} from './client';

declare const process: {argv: string[]};

// The generator adds the default response to each result type, although it throws on errors.
const ok = <T>(result: T) => result as Exclude<T, ErrorResponse>;

async function main() {
  OpenAPI.BASE = process.argv[2];
  const key = {primary: 'user:1', secondary: 'name'};
  await keys.putKey({...key, requestBody: new Blob(['Ann'])});
  console.log('get:', await keys.getKey(key), await keys.getByQuery(key));
  console.log('scan:', ok(await keys.scanPrimary({primary: key.primary})).items.length, ok(await keys.scan({})).items.length,
    ok(await keys.count({})).count, ok(await keys.listPrimaries({})).primaries.length);

  const counter = {primary: 'user:1', secondary: 'visits'};
  const batch = ok(await keys.multiPut({requestBody: {ops: [{op: 'add', key: counter, delta: 5}]}}));
  console.log('batch:', batch.results[0].sum, ok(await keys.multiGet({requestBody: {keys: [counter]}})).items[0].value);

  await keys.deleteKey({...key, ifMatch: '1'}).catch((error: ApiError) => console.log('mismatch:', error.status, error.body.error.code));
  console.log('watch:', ok(await keys.watch({primary: key.primary, snapshot: true, wait: '0s'})).events.length);
  console.log('status:', typeof ok(await monitoring.getVersion()).version, 'hotkeys' in await monitoring.listHotKeys({limit: 5}));
}

main();
