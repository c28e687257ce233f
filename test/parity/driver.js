// The driver of npm etcd3 for `make parity`. test/e2e/soak/parity_clients.py defines the protocol.
'use strict';
const readline = require('readline');
const { Etcd3 } = require('etcd3');

const sessions = new Map();
const options = () => ({ deadline: Date.now() + 1000 * Number(process.argv[2]) });
const print = (id, text) => console.log(id, text.replaceAll('\n', ' '));

function watch(id, client, key, start) {
  const builder = client.watch().key(key);
  return new Promise((_, reject) => {
    (start === '0' ? builder : builder.startRevision(start)).watcher()
      .on('connected', () => print(id, 'created'))
      .on('disconnected', (error) => print(id, `warning ${error}`))
      .on('data', (response) => response.events.length === 0 && print(id, 'empty'))
      .on('put', (kv) => print(id, `event ${kv.version}`))
      .on('error', reject);
  });
}

async function run(id, verb, name, first, second) {
  const client = sessions.get(name);
  switch (verb) {
    case 'open':
      sessions.set(name, new Etcd3({ hosts: first.split(','), auth: second === '-' ? undefined : { username: 'root', password: second } }));
      return 0;
    case 'put':
      await client.put(first).value('v'.repeat(Number(second))).options(options());
      return 0;
    case 'get':
      return (await client.get(first).serializable(second === 'serializable').options(options()).exec()).kvs[0].version;
    case 'watch':
      return watch(id, client, first, second);
    default:
      return client.lease(Number(first)).on('lost', console.error).grant();
  }
}

process.on('unhandledRejection', console.error);
readline.createInterface({ input: process.stdin }).on('close', () => process.exit()).on('line', (line) => {
  const words = line.split(' ');
  run(...words).then((value) => print(words[0], `ok ${value}`), (error) => print(words[0], `error ${error}`));
});
