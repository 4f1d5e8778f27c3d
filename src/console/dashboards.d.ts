/** Made from tools/codegen/dashboards_panels.py when Synaxis is built. */
export const boards: import('./types').Dashboard[];
