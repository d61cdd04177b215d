/** Turns the rows of a run into the Chart.js configurations of the page's plots. */

import { HEADLINE } from '../harness/flags.ts';
import type { Row } from '../harness/row.ts';
import { PEERS } from '../suites/headline/cases.ts';
import { SYSTEMS } from '../suites/replicated/cases.ts';
import { layoutTitle } from './tenants-table.ts';

export interface Plot {
  title: string;
  about: string;
  /** The arguments of the run that measures this plot. */
  command: string;
  height: number;
  /** It is undefined if the run has no figures for the plot. */
  config: object | undefined;
}

const [BLUE, ORANGE, GREEN, GREY] = ['#0072b2', '#d55e00', '#009e73', '#6b7480'];
const PURPLE = '#cc79a7';
const HEIGHT = 340;

/** Returns the index of the plot that a case belongs to, or -1. */
export function plotOf(suite: string, name: string): number {
  const isCurve = suite === 'calls' && name === 'latency';
  const isSweep = suite === 'shards' && name.startsWith('shards-');
  const whole = ['overload', 'replicated', 'tenants'].map((name) => suite === name);
  return [suite === HEADLINE, isCurve, isSweep, ...whole].indexOf(true);
}

export function plotsOf(rows: readonly Row[]): Plot[] {
  return [headline, latency, shards, overload, replicated, tenants].map((plot, index) =>
    plot(rows.filter((row) => row.ok && plotOf(row.suite, row.case) === index)),
  );
}

const colored = (color: string): object => ({ borderColor: color, backgroundColor: color });
const axis = (text: string, rest: object): object => ({ title: { display: true, text }, ...rest });

function chart(type: string, data: object, options: object): object {
  const plugins = { legend: { labels: { usePointStyle: true } } };
  return {
    type,
    data,
    options: { animation: false, maintainAspectRatio: false, locale: 'en-US', plugins, ...options },
  };
}

interface Series {
  label: string;
  field: string;
  color: string;
  pointStyle: string;
}

const BUILDS: readonly Series[] = [
  { label: 'Synod', field: 'opsPerSecond', color: BLUE, pointStyle: 'circle' },
  { label: 'base build', field: 'basePerSecond', color: GREY, pointStyle: 'circle' },
];

/** Plots a line for each row, with a point for the rate of each series. */
function rates(rows: readonly Row[], series: readonly Series[], labels: unknown[]): Omit<Plot, 'title' | 'command'> {
  const datasets = series
    .filter(({ field }) => rows.some((row) => row[field] !== undefined))
    .map(({ label, field, color, pointStyle }) => ({
      ...{ label, pointStyle, showLine: false, pointRadius: 7, pointHoverRadius: 9, borderWidth: 2, ...colored(color) },
      data: rows.map((row) => (row[field] === undefined ? null : Math.round(Number(row[field])))),
    }));
  const scales = {
    x: axis('operations per second', { type: 'logarithmic' }),
    y: { offset: true, ticks: { autoSkip: false } },
  };
  return {
    about: 'Further to the right is faster. The scale is logarithmic, so equal distances are equal ratios.',
    height: 110 + 46 * rows.length,
    config: rows.length === 0 ? undefined : chart('line', { labels, datasets }, { indexAxis: 'y', scales }),
  };
}

function headline(rows: readonly Row[]): Plot {
  const series = [
    ...BUILDS,
    { label: PEERS[0].title, field: 'cRaftPerSecond', color: ORANGE, pointStyle: 'triangle' },
    { label: `${PEERS[1].title}, no replicas`, field: 'redisPerSecond', color: GREEN, pointStyle: 'rectRot' },
    { label: 'floor, without Synod', field: 'floorPerSecond', color: GREY, pointStyle: 'crossRot' },
  ];
  const labels = rows.map(({ title, setup }) => [title, setup]);
  return { title: 'The calls beside their peers', command: HEADLINE, ...rates(rows, series, labels) };
}

function replicated(rows: readonly Row[]): Plot {
  const series = [
    ...BUILDS,
    { label: SYSTEMS.valkey, field: 'valkeyPerSecond', color: GREEN, pointStyle: 'rectRot' },
    { label: SYSTEMS.postgres, field: 'postgresPerSecond', color: ORANGE, pointStyle: 'triangle' },
    { label: SYSTEMS.etcd, field: 'etcdPerSecond', color: PURPLE, pointStyle: 'rect' },
  ];
  const labels = rows.map(({ title }) => title);
  return { title: 'Systems with three durable copies', command: 'replicated', ...rates(rows, series, labels) };
}

function tenants(rows: readonly Row[]): Plot {
  const sqlite = { label: 'SQLite, no replicas', field: 'sqlitePerSecond', color: ORANGE, pointStyle: 'triangle' };
  const labels = rows.map((row) => [layoutTitle(row), row['setup']]);
  return { title: 'Partitions by shards and workers', command: 'tenants', ...rates(rows, [...BUILDS, sqlite], labels) };
}

function latency([row]: readonly Row[]): Plot {
  const curve = (prefix: string, quantile: string): { x: number; y: number }[] =>
    Object.keys(row ?? {})
      .flatMap((field) => new RegExp(`^(${prefix}\\d+)PerSecond$`).exec(field)?.[1] ?? [])
      .map((at) => ({ x: Math.round(Number(row[`${at}PerSecond`])), y: Number(row[`${at}${quantile}`]) / 1000 }));
  const datasets = [
    { label: 'median', data: curve('at', 'P50Us'), ...colored(BLUE) },
    { label: '99th percentile', data: curve('at', 'P99Us'), pointStyle: 'triangle', ...colored(ORANGE) },
    { label: 'base build, median', data: curve('baseAt', 'P50Us'), ...colored(GREY) },
    { label: 'base build, 99th percentile', data: curve('baseAt', 'P99Us'), pointStyle: 'triangle', ...colored(GREY) },
  ].filter(({ data }) => data.length > 0);
  const scales = { x: axis('puts per second', { min: 0 }), y: axis('milliseconds', { type: 'logarithmic' }) };
  const options = { showLine: true, pointRadius: 5, scales };
  return {
    title: 'Latency against load',
    about:
      'Puts arrive at a fixed rate, from 10 to 90 % of the most that one process can do. Each is timed from when it was due.',
    command: 'calls --only latency',
    height: HEIGHT,
    config: datasets.length === 0 ? undefined : chart('scatter', { datasets }, options),
  };
}

function shards(rows: readonly Row[]): Plot {
  const data = rows.map(({ opsPerSecond }) => Math.round(Number(opsPerSecond)));
  const labels = rows.map((row) => String(row['shards']));
  const datasets = [{ label: 'lanes', data, maxBarThickness: 90, ...colored(BLUE) }];
  const options = {
    scales: { x: axis('shards', {}), y: axis('commands per second', {}) },
    plugins: { legend: { display: false } },
  };
  return {
    title: 'Throughput by shard count',
    about: 'Lanes at their full rate in one process. More shards help only if there are workers and cores to run them.',
    command: 'shards --only shards-',
    height: HEIGHT,
    config: rows.length === 0 ? undefined : chart('bar', { labels, datasets }, options),
  };
}

function overload(rows: readonly Row[]): Plot {
  const curve = (row: Row, prefix: string): { x: number; y: number }[] =>
    Object.keys(row).flatMap((field) => {
      const at = new RegExp(`^(${prefix}\\d+)Goodput$`).exec(field)?.[1];
      return at === undefined ? [] : { x: Number(row[`${at}Offered`]), y: Number(row[field]) };
    });
  const dashed = { borderDash: [6, 4], backgroundColor: 'transparent' };
  const datasets = rows
    .flatMap((row, index) => {
      const color = colored([BLUE, ORANGE, GREEN, PURPLE][index] ?? GREY);
      const style = { ...color, pointStyle: ['circle', 'triangle', 'rectRot', 'rect'][index] };
      return [
        { label: row.case, data: curve(row, 'at'), ...style },
        { label: `${row.case}, base build`, data: curve(row, 'baseAt'), ...style, ...dashed },
      ];
    })
    .filter(({ data }) => data.length > 0);
  const scales = {
    x: axis('offered load, as a multiple of the capacity', { min: 0 }),
    y: axis('goodput, as a share of the capacity', { min: 0 }),
  };
  return {
    title: 'Goodput against offered load',
    about:
      'Calls arrive at a fixed rate, each with a timeout of one second. The ideal curve rises to 1 and stays there.',
    command: 'overload',
    height: HEIGHT,
    config:
      datasets.length === 0 ? undefined : chart('scatter', { datasets }, { showLine: true, pointRadius: 5, scales }),
  };
}
