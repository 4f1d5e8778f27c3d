/* Evaluates queries with the console's PromQL evaluator, without a browser. The argument is the console's directory.
 * The input is the JSON {view, queries}. The output is a JSON array with the values of each query. */
import { readFileSync } from 'node:fs';

const { recordSamples } = await import(`${process.argv[2]}/metric_samples.js`);
const { evaluate } = await import(`${process.argv[2]}/promql_evaluate.js`);
const { parse } = await import(`${process.argv[2]}/promql_parse.js`);

const { view, queries } = JSON.parse(readFileSync(0, 'utf8'));
for (const atMs of [1000, 2000]) {
  recordSamples(view, atMs, []); // A rate needs two samples.
}
process.stdout.write(JSON.stringify(queries.map((query) => evaluate(parse(query)).map(({ value }) => value))));
