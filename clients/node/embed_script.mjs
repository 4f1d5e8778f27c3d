// Turns the script of schedules into a module, because bundlers do not include files that are read at run time.
import { readFileSync, writeFileSync } from 'node:fs';

const text = readFileSync('../../share/schedule.lua', 'utf8');
writeFileSync('dist/schedule_script.js', `exports.SCRIPT = ${JSON.stringify(text)};\n`);
