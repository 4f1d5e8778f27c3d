/** Declares dashboards.js, which the build generates from tools/codegen/dashboards_panels.py. */
export const boards: import('./types').Dashboard[];
